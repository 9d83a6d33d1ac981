package dbfile

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/guard"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// captureWait limits how long a switchover or shutdown waits for the capture of commits to resume on a writable
// database. Capture is stopped while the file is being reopened or cannot be opened.
const captureWait = time.Second

// capturePollInterval is how often to check whether capture has resumed.
const capturePollInterval = 20 * time.Millisecond

// AwaitCapture returns the running capture, or nil. If the database is writable, it waits up to captureWait
// for capture to start.
func (d *Database) AwaitCapture(ctx context.Context) *capture.Capture {
	for end := time.Now().Add(captureWait); ; backoff.Wait(ctx, capturePollInterval) {
		d.content.Lock()
		c := d.capture
		d.content.Unlock()
		if c != nil || !d.writable.Load() || ctx.Err() != nil || time.Now().After(end) {
			return c
		}
	}
}

// handoverRecord describes a switchover (a planned change of primary) away from this node. It stores the
// position of this node's last commit, and the period during which this node accepted writes. Another node has
// received every commit made here in that period.
type handoverRecord struct {
	end walstream.Position
	// since is the [Clock] time at which this node, as primary, began to accept writes.
	since int64
	// until is the [Clock] time just before the switchover made the database read-only. It is 0 if another
	// program had removed or replaced the database's files, because commits to the new files were not
	// replicated.
	until int64
}

// IntactAt checks that the open files are still at the database's path, and returns the [Clock] time of the
// check. It returns 0 if the database is closed or its files were removed or replaced.
//
// A switchover uses that time to record up to when all local commits reached the next primary. Commits to a
// file that has replaced the open one are not replicated.
func (d *Database) IntactAt() int64 {
	now := Clock()
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return 0
	}
	if replaced, _ := d.File.Replaced(); replaced { // Replaced also returns true if it fails, so the error can be ignored.
		return 0
	}
	return now
}

// RecordHandover records that a switchover has delivered all of this node's commits to another node. The
// argument is the [Clock] time up to which that holds. The caller obtains it from [Database.IntactAt] while
// holding the database's write lock.
func (d *Database) RecordHandover(until int64) {
	d.handover.Store(&handoverRecord{end: d.TXLog.Last(d.Name), since: d.ClosedAt.Load(), until: until})
}

// HandedSince reports whether a commit that started here at the given [Clock] time is known to have reached
// another node in the last switchover. If so, it also returns the database's position at that switchover.
func (d *Database) HandedSince(begun int64) (end walstream.Position, ok bool) {
	h := d.handover.Load()
	if h == nil || h.end.IsZero() || h.since > begun || h.until < begun {
		return end, false
	}
	return h.end, true
}

// FenceHeld makes the database read-only for applications. The caller must hold the database's write lock, and
// must already have captured all commits from the WAL into the log.
func (d *Database) FenceHeld(ctx context.Context, lock *sqlitedb.WriteLock) error {
	if err := d.Replica.FenceHeld(ctx, lock); err != nil {
		// ErrRevoked is not a failure: the read-only flag could not be written, but invalidating the wal-index
		// has locked writers out. The guard (the watchdog process) still lists the database as writable until
		// Fence has made it durably read-only.
		return ignore(err, sqlitefile.ErrRevoked)
	}
	if end := d.TXLog.Last(d.Name); d.tableAt(end) != nil && !d.Replica.Record().Odd {
		d.Replica.Settle(end)
	}
	d.Counts.Fences.Inc()
	d.setWritable(false)
	return d.Guard.Closed(d.Name)
}

// UnfenceHeld makes the database writable again after a canceled switchover. It works whether
// [Database.FenceHeld] succeeded, failed (for example on a full disk) or was never called. Before it undoes
// FenceHeld, it asks the valid callback whether this node may still act as primary, and returns [ErrDeposed] if
// not.
func (d *Database) UnfenceHeld(ctx context.Context, lock *sqlitedb.WriteLock, valid func() bool) error {
	if !d.Replica.Fenced() {
		return lock.Release()
	}
	if err := d.Guard.Opening(guard.Database{Name: d.Name, Path: d.Path}); err != nil {
		return err
	}
	if !valid() {
		return fmt.Errorf("make %s writable again: %w", d.Path, ErrDeposed)
	}
	if _, err := d.Replica.Unfence(ctx); err != nil {
		return err
	}
	d.setWritable(true)
	return nil
}

// HasFenceMark reports whether page 1 marks the file as read-only.
func (d *Database) HasFenceMark() (bool, error) {
	mark, err := d.Replica.Mark()
	return mark > sqlitefile.MarkWAL, err
}
