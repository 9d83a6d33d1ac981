package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// damageRemedy is the advice for a node whose Raft log is damaged.
const damageRemedy = "the databases are not affected, but do not delete only this file; " +
	"stop the application, and move the data directory to a safe place; " +
	"then, if another node is primary, run lsnode remove there and add this host again; " +
	"if this was the only host, start lsnode with the same databases and the saved cluster.token; " +
	`see "raft.db is damaged" in docs/troubleshooting.md`

// damaged returns the error for the damaged Raft log at path.
func damaged(path string, cause any) error {
	return fmt.Errorf("%s is damaged: %v; %s", path, cause, damageRemedy)
}

// catchDamage calls read, and converts a panic to an error. bbolt and Raft panic on damaged data, and the mapping of a
// truncated file raises SIGBUS.
func catchDamage(path string, read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = damaged(path, cause)
		}
	}()
	return read()
}

// checkFile returns an error if the file at path is not an intact bbolt database. Opening such a file for writing would
// panic in a goroutine of bbolt, where no caller can recover.
//
// The file may be empty or missing unless needsLog is set. A voter that started with a new log would forget the
// entries that it has acknowledged.
func checkFile(path string, needsLog bool) error {
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil || info.Size() == 0 {
		if needsLog {
			return damaged(path, "it is empty or missing, although this node belongs to a cluster")
		}
		return nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if errors.As(err, new(syscall.Errno)) || errors.Is(err, bolterrors.ErrTimeout) {
		return err
	} else if err != nil {
		return damaged(path, err)
	}
	defer db.Close() // nothing is written
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error { return checkBucket(b) })
	})
	if err != nil {
		return damaged(path, err)
	}
	return nil
}

// checkBucket reads every page of a bucket. A lost write leaves a page with earlier content, whose keys do not fit there.
func checkBucket(b *bbolt.Bucket) error {
	if b == nil {
		return errors.New("the list of buckets is invalid")
	}
	var previous []byte
	return b.ForEach(func(key, _ []byte) error {
		if bytes.Compare(key, previous) <= 0 || b.Get(key) == nil {
			return errors.New("its keys are out of order")
		}
		previous = key
		return nil
	})
}

// checkEntries returns an error unless the log at path has every entry after the newest snapshot in dir.
func checkEntries(dir, path string, log raft.LogStore) error {
	snapshots, err := openSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	all, err := snapshots.List()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	first := uint64(1)
	if len(all) > 0 {
		first = all[0].Index + 1
	}
	for index := first; index <= last; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			return damaged(path, fmt.Errorf("entry %d: %w", index, err))
		}
		if entry.Index != index {
			return damaged(path, fmt.Errorf("entry %d has the index %d", index, entry.Index))
		}
		if entry.Type == raft.LogConfiguration {
			raft.DecodeConfiguration(entry.Data) // panics if the data is damaged
		}
	}
	return nil
}
