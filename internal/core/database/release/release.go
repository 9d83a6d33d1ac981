// Package release makes a replica writable in a way that lets a node later prove that the file's changes are
// commits on top of that replica.
//
// SQLite removes the WAL when the last connection closes, and nothing else in a database shows its ancestry. An
// older backup or another database that is copied over the file even keeps its inode and attributes. [Release]
// therefore moves the header's change counter to a distant value, the stamp. SQLite only increments that
// counter, so commits leave it near the stamp, and any other file has it elsewhere.
//
// The stamp is derived from the content, so that identical replicas stay identical. [Reclaim] removes it from a
// file that has not changed otherwise.
package release

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// attribute is the extended attribute that [apply.Release] sets and a node clears. Its value here is a Record.
const attribute = "user.lsnode.released"

// Record describes a replica at the time of its release.
type Record struct {
	Checksum walstream.Checksum `json:"checksum"`
	// Digest is a hash of the page checksums. Unlike in Checksum, equal changes to two pages do not cancel out.
	Digest  []byte `json:"digest"`
	Counter uint32 `json:"counter"` // the change counter before the release
	Stamp   uint32 `json:"stamp"`   // the change counter after the release
}

// maxCommits is how far the change counter may advance beyond the stamp.
const maxCommits = 1 << 24

// Precedes reports whether a file with the given change counter descends from the released replica.
func (r Record) Precedes(counter uint32) bool { return counter-r.Stamp < maxCommits }

// stampFor returns a change counter that is far from zero, where new databases are, and from the replica's
// counter, where its backups are.
func stampFor(digest []byte, counter uint32) uint32 {
	const margin = 1 << 28
	stamp := margin + binary.BigEndian.Uint32(digest)%(1<<31)
	if counter-stamp < margin {
		stamp += 1 << 30
	}
	return stamp
}

// Recorded returns the record of the file's release. There is none if the file was already writable then, was
// released by an older lsnode, or is on a file system without extended attributes.
func Recorded(path string) (r Record, ok bool) {
	value := make([]byte, 512)
	n, err := unix.Getxattr(path, attribute, value)
	return r, err == nil && json.Unmarshal(value[:n], &r) == nil
}

// Marked reports whether the file was released and has not been replicated since. The second result is false if
// the file system cannot store that mark.
func Marked(path string) (marked, supported bool) {
	_, err := unix.Getxattr(path, attribute, nil)
	return err == nil, !errors.Is(err, unix.ENOTSUP)
}

// Release is like [apply.Release], but first stamps a fenced file. That reads the whole file.
func Release(ctx context.Context, path string) error {
	record, ok := Recorded(path)
	if _, err := unix.Getxattr(path, attribute, nil); !errors.Is(err, unix.ENOTSUP) {
		// apply.Release reports why a file cannot be opened or is in use.
		if db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{}); err == nil {
			record, ok, err = stamp(ctx, db, record, ok)
			if err := errors.Join(err, db.Close()); err != nil {
				return fmt.Errorf("release %s: %w", path, err)
			}
		}
	}
	if err := apply.Release(ctx, path); err != nil || !ok {
		return err
	}
	value, err := json.Marshal(record)
	if err == nil {
		err = unix.Setxattr(path, attribute, value, 0)
	}
	if err != nil {
		return fmt.Errorf("record the release of %s: %w", path, err)
	}
	return nil
}

// stamp stamps a fenced file and returns its record. It returns the earlier record instead if the file is
// writable, is in use, or still has its stamp.
func stamp(ctx context.Context, db *sqlitedb.DB, earlier Record, recorded bool) (Record, bool, error) {
	header, err := sqlitefile.CurrentDBHeader(db.Files())
	if err != nil || header.WriteVersion <= sqlitefile.MarkWAL || recorded && earlier.Precedes(header.ChangeCounter) {
		return earlier, recorded, ignoreUnreadable(err)
	}
	var r Record
	stamped, err := setCounter(ctx, db, header.ChangeCounter, func(found Record) (uint32, bool) {
		r = found
		r.Stamp = stampFor(r.Digest, r.Counter)
		return r.Stamp, true
	})
	if !stamped {
		return earlier, recorded, ignoreUnreadable(err)
	}
	return r, true, err
}

// ignoreUnreadable drops errors of a file that cannot be stamped but that [apply.Release] may still release.
func ignoreUnreadable(err error) error {
	if errors.Is(err, sqlitefile.ErrTornIndex) || sqlitedb.Refused(err) != "" {
		return nil
	}
	return err
}

// Reclaim undoes the stamp if nothing else has changed since the release, so that the file matches the
// cluster's log again. The calling process must not have the database open, unless shared is set; see
// [sqlitedb.Options].
func Reclaim(ctx context.Context, path string, shared bool) (err error) {
	record, ok := Recorded(path)
	if !ok {
		return nil
	}
	db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{Shared: shared})
	if err != nil {
		return ignoreUnreadable(err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if header, err := sqlitefile.CurrentDBHeader(db.Files()); err != nil || header.ChangeCounter != record.Stamp {
		return nil // The caller finds the file unreadable or changed.
	}
	undone, err := setCounter(ctx, db, record.Counter, func(found Record) (uint32, bool) {
		return record.Counter, string(found.Digest) == string(record.Digest)
	})
	if err == nil && undone {
		err = unix.Removexattr(path, attribute)
	}
	if err = ignoreUnreadable(err); err != nil {
		return fmt.Errorf("undo the release of %s: %w", path, err)
	}
	return nil
}

// setCounter reads the database as if its change counter were asIf, and commits the counter that choose returns
// for that content. It returns false if choose declines, or if another process holds the write lock or commits
// meanwhile. Writers are not blocked while the file is read.
func setCounter(ctx context.Context, db *sqlitedb.DB, asIf uint32,
	choose func(Record) (uint32, bool)) (done bool, err error) {
	w := sqlitefile.NewWriter(db.Files())
	if free, err := w.TryAcquire(); !free || err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, w.Release()) }()
	snapshot, err := db.Snapshot(ctx, true)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	if err := w.Release(); err != nil {
		return false, err
	}
	found, err := describe(ctx, snapshot, asIf)
	if err != nil {
		return false, err
	}
	counter, ok := choose(found)
	if !ok {
		return false, nil
	}
	if free, err := w.TryAcquire(); !free || err != nil || w.Header() != snapshot.Header() {
		return false, err
	}
	page1 := make([]byte, db.PageSize())
	if err := w.ReadPage(1, page1); err != nil {
		return false, err
	}
	sqlitefile.SetChangeCounter(page1, counter)
	if err := w.Page(1, page1); err != nil {
		return false, err
	}
	_, err = w.Commit(snapshot.PageCount(), true)
	return err == nil, err
}

// describe returns the record, without a stamp, that the snapshot would have with the given change counter.
func describe(ctx context.Context, snapshot *sqlitedb.Snapshot, counter uint32) (Record, error) {
	sum, digest := walstream.ChecksumFlag, sha256.New()
	for page, err := range snapshot.Pages(1) {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return Record{}, err
		}
		if page.No == 1 {
			sqlitefile.SetChangeCounter(page.Data, counter)
		}
		one := pagesum.Page(page.No, page.Data)
		sum = sum.XOR(one)
		digest.Write(binary.BigEndian.AppendUint64(nil, uint64(one)))
	}
	return Record{Checksum: sum, Digest: digest.Sum(nil), Counter: counter}, nil
}
