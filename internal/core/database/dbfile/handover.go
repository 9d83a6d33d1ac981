package dbfile

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// captureWait limits how long a switchover or shutdown waits for this node to resume reading a database's WAL.
// The last commits cannot be replicated until it does.
const captureWait = time.Second

// capturePollInterval is how often to check whether capture has resumed.
const capturePollInterval = 20 * time.Millisecond

// AwaitCapture returns the [capture.Capture] that copies this database's commits from the WAL to the
// transaction log, or nil if none is running. If the database is writable, AwaitCapture waits up to captureWait
// for one to start.
func (d *Database) AwaitCapture(ctx context.Context) *capture.Capture {
	if c := d.Capture.capture.Load(); c != nil { // the holder of d.content may be waiting for a stalled disk
		return c
	}
	for end := time.Now().Add(captureWait); ; backoff.Sleep(ctx, capturePollInterval) {
		d.content.Lock()
		c := d.capture
		d.content.Unlock()
		if c != nil || !d.Unfenced() || ctx.Err() != nil || time.Now().After(end) {
			return c
		}
	}
}

// handoverRecord describes a switchover in which this node passed all of its commits to the next primary. With
// this record, the node can still confirm those commits to applications after it has stepped down.
type handoverRecord struct {
	end walstream.Position
	// since is the [Clock] time at which this node, as primary, began to accept writes.
	since int64
	// opened is [Handover.openedAt] at the switchover.
	opened int64
	// All commits made before this [Clock] time have reached the next primary. The value is 0 if the database's
	// files were removed or replaced before this node stepped down, because commits to the new files were not
	// replicated.
	until int64
}

// IntactAt checks that no other program has removed or replaced the open database files. It returns the current
// [Clock] time, or 0 if the check fails or the database is closed. It also returns 0 if the file has unexplained pages,
// which may belong to a commit that the log lacks.
//
// Commits made before the returned time went to the original files. Later commits may go to a replacement file,
// which is not replicated. A switchover uses the time to tell which commits are sure to reach the next primary.
func (d *Database) IntactAt() int64 {
	now := Clock()
	if d.Unexplained() {
		return 0
	}
	d.content.Lock()
	defer d.content.Unlock()
	if !d.state.isOpen() {
		return 0
	}
	// Ignoring the error is safe, because Replaced returns true whenever it fails.
	if replaced, _ := d.File.Replaced(); replaced {
		return 0
	}
	return now
}

// Handover remembers which commits of a database a switchover has passed on. It is safe for concurrent use.
type Handover struct {
	// ClosedAt is a [Clock] time at which the database was still read-only, or 0. This node sets it just before
	// it lets applications write, so their commits come after that time. A canceled switchover does not change
	// it. If a single voter continues with another file, it is the time at which the old file could no longer be written.
	ClosedAt atomic.Int64
	// openedAt is the [Clock] time at which this node last opened the file as primary. Unlike ClosedAt, it is also set if
	// the file was writable already, in which case its earlier history is unknown.
	openedAt atomic.Int64
	// Record of the last switchover in which this node passed the primary role to another node, or nil.
	// [Database.Unfence] clears it when this node makes the database writable again.
	last atomic.Pointer[handoverRecord]
}

// Record records a switchover. After stepping down, this node uses the record to tell applications that
// their commits reached the next primary.
//
// The log ends at end. until is a [Clock] time, and the next primary must have every commit made before it. Get
// that time from [Database.IntactAt] while holding the database's write lock.
func (o *Handover) Record(end walstream.Position, until int64) {
	o.last.Store(&handoverRecord{end: end, since: o.ClosedAt.Load(), opened: o.openedAt.Load(), until: until})
}

// Period returns the [Clock] times between which a commit must have started for the last switchover to include it, and
// the position at that switchover. It suits callers whose commit may be older than this process.
func (o *Handover) Period() (end walstream.Position, from, until int64, ok bool) {
	h := o.last.Load()
	if h == nil || h.end.IsZero() || h.until == 0 || h.opened != o.openedAt.Load() {
		return end, 0, 0, false
	}
	return h.end, h.opened, h.until, true
}

// Done reports whether a switchover has passed all commits since the file was last writable to the next primary.
func (o *Handover) Done() bool { return o.last.Load() != nil }

// Covers reports whether an application's commit is known to have reached the next primary in the last
// switchover. The argument is the [Clock] time at which the commit began.
//
// A switchover transfers all commits from this node's time as primary, so Covers checks that the argument
// falls within that period. If so, it also returns the database's position at the switchover.
func (o *Handover) Covers(begun int64) (end walstream.Position, ok bool) {
	h := o.last.Load()
	if h == nil || h.end.IsZero() || h.since > begun || h.until < begun {
		return end, false
	}
	return h.end, true
}

// FenceHeld makes the database read-only for applications. The caller must hold the database's write lock, and
// must already have captured all commits from the WAL into the log.
func (d *Database) FenceHeld(ctx context.Context, lock *sqlitedb.WriteLock) error {
	if err := d.replica.FenceHeld(ctx, lock); err != nil {
		// ErrRevoked means that writers were blocked by invalidating the wal-index, so it counts as success.
		// That block is not durable, so return early and leave the database registered with the guard. The
		// guard process blocks writers if this node dies.
		return ignore(err, sqlitefile.ErrRevoked)
	}
	if end := d.TXLog.Last(d.Name); d.inspect.tableAt(end) != nil && !d.replica.Record().Odd {
		d.anchorAtFence(end)
		d.replica.Settle(end)
	}
	d.Counts.Fences.Inc()
	d.noteFenced()
	return d.Guard.Closed(d.Name)
}

// UnfenceHeld makes the database writable again after a canceled switchover. It is safe to call even if the
// switchover never made the database read-only, or failed while doing so.
//
// Before it makes a read-only database writable, UnfenceHeld runs the callback to check that this node may
// still act as primary. If the callback returns false, UnfenceHeld returns [ErrDeposed].
func (d *Database) UnfenceHeld(ctx context.Context, lock *sqlitedb.WriteLock, valid func() bool) error {
	if !d.replica.Fenced() {
		return lock.Release()
	}
	if err := d.Guard.Opening(guard.Database{Name: d.Name, Path: d.Path}); err != nil {
		return err
	}
	if !valid() {
		return fmt.Errorf("make %s writable again: %w", d.Path, ErrDeposed)
	}
	applied := d.replica.Applied()
	place, err := d.liftFence(ctx)
	if err == nil && !applied.IsZero() { // The WAL may have restarted while the file was fenced.
		d.Anchor(applied, place)
	}
	return err
}

// HasFenceMark reports whether page 1 marks the file as read-only.
func (d *Database) HasFenceMark() (bool, error) {
	mark, err := d.replica.Mark()
	return mark > sqlitefile.MarkWAL, err
}
