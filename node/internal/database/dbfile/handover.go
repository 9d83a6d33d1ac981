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

// captureWait limits how long a switchover waits for capture to resume on a writable database. Capture is
// stopped while the file is being reopened or cannot be opened.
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

// handoverRecord describes a switchover, that is, a planned change of primary. Another node received every
// commit that was made here between the times since and until. The field end is the position of the last
// commit.
type handoverRecord struct {
	end   walstream.Position
	since int64 // [Clock] time at which this node, as primary, began to accept writes (the value of Database.ClosedAt).
	// [Clock] time just before the database became read-only, or 0 if its files had been replaced. See
	// [Database.IntactAt].
	until int64
}

// IntactAt returns the current [Clock] time if the open files are still at the database's path. It returns 0
// if the database is closed or its files were removed or replaced. Commits to replacement files are not
// captured, so a switchover does not hand them to the next primary.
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

// RecordHandover records that another node has everything that was committed here before the database was
// fenced. until is the result of [Database.IntactAt] while the caller held the write lock.
func (d *Database) RecordHandover(until int64) {
	d.handover.Store(&handoverRecord{end: d.TXLog.Last(d.Name), since: d.ClosedAt.Load(), until: until})
}

// HandedSince returns the position at which a switchover handed the database to another node. It returns
// false unless that switchover covers a commit that started at the given [Clock] time.
func (d *Database) HandedSince(begun int64) (end walstream.Position, ok bool) {
	h := d.handover.Load()
	if h == nil || h.end.IsZero() || h.since > begun || h.until < begun {
		return end, false
	}
	return h.end, true
}

// FenceHeld fences a database whose write lock the caller already holds. All commits must be in the log.
func (d *Database) FenceHeld(ctx context.Context, lock *sqlitedb.WriteLock) error {
	if err := d.Replica.FenceHeld(ctx, lock); err != nil {
		// ErrRevoked means that the wal-index was made unusable instead, which also blocks writers. The database
		// stays registered with the guard until Fence has made it durably read-only.
		return ignore(err, sqlitefile.ErrRevoked)
	}
	if end := d.TXLog.Last(d.Name); d.tableAt(end) != nil && !d.Replica.Record().Odd {
		d.Replica.Settle(end)
	}
	d.Counts.Fences.Inc()
	d.setWritable(false)
	return d.Guard.Closed(d.Name)
}

// UnfenceHeld makes the database writable again after an abandoned switchover. It works whether
// [Database.FenceHeld] succeeded, failed or was never called, and even if the disk was too full for the
// fence mark. It lifts a fence only if valid returns true.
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
