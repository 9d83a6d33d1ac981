package dbfile

// With synchronous=NORMAL, a commit reaches the log, the followers and the archive long before SQLite fsyncs it. A sole
// voter's file overrides its log, so after a power failure the older file would undo that commit everywhere.

import (
	"context"
	"fmt"
	"time"
	"weak"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	// maxFsyncWait limits [Database.SyncChanged]. The commits on a hung disk are those that most need a backup.
	maxFsyncWait = 5 * time.Second
	// writebackTime is twice the time after which Linux writes modified pages to disk by default.
	writebackTime = time.Minute
)

// FileMayOverrideLog reports whether a primary may be the only voter when it restarts, and must therefore fsync its
// database files as well as its log.
func (s *Shared) FileMayOverrideLog() bool { return s.VotingHosts == nil || s.VotingHosts() <= 2 }

// lastFsync records what the last successful [Database.SyncFiles] has made durable in the main file.
//
// The record holds only for the capture that was running then. A follower's repair writes the main file without a
// checkpoint, and so does a program that bypasses SQLite. Such pages become commits only through a new capture.
type lastFsync struct {
	capture      weak.Pointer[capture.Capture]
	checkpointed sqlitedb.Checkpointed
}

// take returns the record if it holds for the running capture, which may be nil, and otherwise zero. It clears the
// record, so that a failure is followed by an fsync of both files.
func (l *lastFsync) take(running *capture.Capture) sqlitedb.Checkpointed {
	last := *l
	*l = lastFsync{}
	if running == nil || last.capture.Value() != running {
		return sqlitedb.Checkpointed{}
	}
	return last.checkpointed
}

// SyncFiles fsyncs the database's files. Between two checkpoints, a primary needs to fsync only its WAL.
//
// Concurrent callers share one fsync. A primary's status shows a failure until an
// fsync succeeds. After a kill or a failure, the files must also pass the [DiskCheck].
func (d *Database) SyncFiles(ctx context.Context) error {
	_, err := d.fsyncs.Do(ctx, func() (struct{}, error) {
		// Holding the content mutex instead would make every request for a bookmark wait for the disk.
		file, ok := d.borrow()
		if !ok {
			return struct{}{}, fmt.Errorf("sync %s: %w", d.Path, ErrAbsent)
		}
		defer d.borrowers.Done()
		ticket := d.Unsynced.Ticket(d.Name)
		c := d.Capture.capture.Load()
		checkpointed, err := file.SyncSince(ctx, d.lastFsync.take(c))
		if err == nil {
			err = d.Disk.verify(context.WithoutCancel(ctx), d.inspect, d.Capture.capture.Load(), d.Logger)
		}
		if err == nil {
			d.lastFsync = lastFsync{capture: weak.Make(c), checkpointed: checkpointed}
			d.Unsynced.Remove(d.Name, ticket)
		}
		if d.Progress.setFsyncError(err) {
			d.Logger.Error("cannot fsync a database, so a power failure can undo its last commits", "database", d.Name, "error", err)
		}
		return struct{}{}, err
	})
	return err
}

// SyncChanged fsyncs the files if they have commits that no fsync has covered. It only reports a failure or a stall,
// because neither must stop replication or backups.
func (d *Database) SyncChanged(ctx context.Context) {
	if d.Unsynced.Ticket(d.Name) == 0 {
		return
	}
	waiting, cancel := context.WithTimeout(ctx, maxFsyncWait)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = d.SyncFiles(waiting) // reports its own failure
	}()
	if !backoff.Until(waiting, done) && ctx.Err() == nil {
		d.Logger.Warn("continuing without an fsync that has stalled; until it completes, a power failure can undo the last commits",
			"database", d.Name, "waited", maxFsyncWait)
	}
}

// mayBeUnsynced reports whether a record that an earlier process has logged may describe writes that are only in memory.
func mayBeUnsynced(last walstream.Header, now time.Time) bool {
	return last.Kind != walstream.KindEpoch && now.Sub(last.Time) < writebackTime
}
