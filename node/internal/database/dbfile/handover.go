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

// handoverRecord remembers a switchover in which this node passed all of its commits to another node. It lets
// this node confirm to an application that a commit is safe, even after stepping down as primary. It holds the
// position of the last commit and the period in which this node accepted writes.
type handoverRecord struct {
	end walstream.Position
	// since is the [Clock] time at which this node, as primary, began to accept writes.
	since int64
	// until is the [Clock] time just before the switchover made the database read-only. Commits that started
	// later are not known to be replicated. If another program had removed or replaced the database's files, no
	// commit can be confirmed, and until is 0.
	until int64
}

// IntactAt returns the current [Clock] time if the open database files are still at their paths. It returns 0
// if they were removed or replaced, or if the database is closed.
//
// A switchover needs this check before it declares all earlier commits replicated. If the files were replaced,
// applications may have committed to new files that lsnode does not read.
func (d *Database) IntactAt() int64 {
	now := Clock()
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return 0
	}
	// If the check fails with an error, it reports the files as replaced. That is the safe assumption, so the
	// error needs no separate handling.
	if replaced, _ := d.File.Replaced(); replaced {
		return 0
	}
	return now
}

// RecordHandover records that a switchover has delivered to another node every commit made here before the
// given [Clock] time. The caller obtains that time from [Database.IntactAt] while holding the database's write
// lock.
func (d *Database) RecordHandover(until int64) {
	d.handover.Store(&handoverRecord{end: d.TXLog.Last(d.Name), since: d.ClosedAt.Load(), until: until})
}

// HandedSince reports whether this node's last switchover is known to have delivered a local commit to another
// node. The caller identifies the commit by its start time, read from [Clock]. If the commit was delivered,
// HandedSince also returns the database's position at the switchover.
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
		// ErrRevoked counts as success: the file could not be marked read-only, but invalidating the wal-index
		// has locked writers out. That lockout is not durable, so return without telling the watchdog process
		// to stop watching the database.
		return ignore(err, sqlitefile.ErrRevoked)
	}
	if end := d.TXLog.Last(d.Name); d.tableAt(end) != nil && !d.Replica.Record().Odd {
		d.Replica.Settle(end)
	}
	d.Counts.Fences.Inc()
	d.setWritable(false)
	return d.Guard.Closed(d.Name)
}

// UnfenceHeld makes the database writable again after a canceled switchover. It is safe to call even if the
// switchover never made the database read-only, or failed while doing so.
//
// Before it makes a read-only database writable, UnfenceHeld runs the callback to check that this node may
// still act as primary. If the callback returns false, UnfenceHeld returns [ErrDeposed].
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
