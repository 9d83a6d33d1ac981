package dbfile

// With synchronous=NORMAL, a commit reaches the log, the followers and the archive long before SQLite fsyncs it. A sole
// voter's file overrides its log, so after a power failure the older file would undo that commit everywhere.

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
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

// SyncFiles fsyncs the database's files. Concurrent callers share one fsync. A primary's status shows a failure until an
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
		err := file.Sync(ctx)
		if err == nil {
			err = d.Disk.verify(context.WithoutCancel(ctx), d.inspect, d.Capture.capture.Load(), d.Logger)
		}
		if err == nil {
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
