package dbfile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Fence makes the database read-only for applications, if its file exists. It waits for a write transaction in
// progress until ctx is done. It also works if the file, its -wal or its -shm is damaged.
//
// Another program may have replaced the database with a new file. A primary blocks writes to the new file too.
// So does a former primary, until its database has become a replica. A follower leaves the new file for
// [Database.Settle] to repair.
func (d *Database) Fence(ctx context.Context) error {
	last, err := d.stopWriters(ctx, reconcile.KeepRunning)
	if err == nil && last == reconcile.Leave {
		return d.Guard.Closed(d.Name)
	}
	return err
}

// CloseFenced closes the database at shutdown and keeps it read-only. If CloseFenced fails, applications may be
// able to write.
//
// If another program has just replaced the database file, the new file is made read-only. At its next start,
// the node checks that file for data that the cluster lacks.
func (d *Database) CloseFenced(ctx context.Context) error {
	_, err := d.stopWriters(ctx, reconcile.Shutdown)
	switch sqlitedb.Refused(err) {
	case sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.TooNew, sqlitedb.NotRegular:
		err = nil // Applications cannot open this file as a database either.
	}
	if err != nil {
		err = fmt.Errorf("fence %s before stopping: %w; applications may write to it until lsnode runs again", d.Path, err)
	}
	return errors.Join(err, d.Close(ctx))
}

// CloseDisplaced tries to make a primary's database read-only and close it. Call it after another program has
// overwritten the file in place.
//
// If the files are unusable or cannot be fenced quickly, it returns nil and leaves the database open. A later
// [Database.Fence] retries and reports the error.
func (d *Database) CloseDisplaced(ctx context.Context) error {
	fencing, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if last, err := d.stopWriters(fencing, reconcile.Abandon); err != nil || last != reconcile.Mark {
		return nil
	}
	return d.Close(ctx)
}

// stopWriters performs the steps that [reconcile.DecideFence] chooses, and returns the last one.
func (d *Database) stopWriters(ctx context.Context, goal reconcile.Goal) (a reconcile.FenceAction, err error) {
	if d.Move.From() != "" { // the file at the path is not the database
		return reconcile.Leave, nil
	}
	for range maxSteps {
		o := d.observeFence(goal)
		a = reconcile.DecideFence(o)
		err = d.fenceStep(ctx, a, o)
		// ErrRevoked means that the mark could not be written, and that all connections were locked out
		// instead. The next steps recover the files and try again.
		if retry := errors.Is(err, sqlitefile.ErrRevoked) && goal == reconcile.KeepRunning; !retry && (err != nil || a.Final()) {
			return a, err
		}
	}
	return a, fmt.Errorf("fence %s: %w", d.Path, errors.Join(errKeepsChanging, err))
}

// observeFence collects the facts for [reconcile.DecideFence]. It has no side effects.
func (d *Database) observeFence(goal reconcile.Goal) reconcile.FenceObservation {
	o := reconcile.FenceObservation{State: d.state.get(), Goal: goal, Logged: d.History.exists(), MatchesRecord: d.matchesRecord()}
	o.Health, _ = d.health()
	o.Sealed = o.Handle == reconcile.Open && o.Health == reconcile.Usable && d.replica.Fenced() && !d.replica.Overwritten()
	return o
}

func (d *Database) fenceStep(ctx context.Context, a reconcile.FenceAction, o reconcile.FenceObservation) error {
	switch a {
	case reconcile.Leave:
		return nil
	case reconcile.Mark:
		if o.Goal == reconcile.Shutdown && d.emptied() {
			return sqlitedb.ErrEmptied
		}
		return d.openAndFence(ctx)
	case reconcile.LockOut:
		// The lockout is not durable, so the database stays registered with the guard.
		if err := d.lockOutAndHold(ctx); err != nil {
			return err
		}
		d.Counts.Fences.Inc()
		d.noteFenced()
		return nil
	case reconcile.RecoverWAL:
		return d.recoverUnusable(ctx)
	case reconcile.CloseOld:
		return d.closeReplaced(ctx)
	case reconcile.CloseNow:
		return d.closeNow(ctx, o)
	case reconcile.ResetWAL:
		return d.resetUnusable(ctx)
	}
	return fmt.Errorf("fence %s: no rule applies to %+v", d.Path, o)
}

// closeNow stops the writers of files that are unusable or replaced, and closes the database.
func (d *Database) closeNow(ctx context.Context, o reconcile.FenceObservation) (err error) {
	switch {
	case o.Health == reconcile.BrokenWAL:
		err = d.lockOut(ctx)
	case o.Health == reconcile.Replaced && o.Handle == reconcile.Open:
		d.fenceReplaced(ctx, false)
		d.RemoveStaleWAL()
		err = d.replica.Suspect()
	}
	return errors.Join(err, d.Close(ctx))
}

// openAndFence opens the database file and makes it read-only.
//
// A replicated database that is still writable may hold commits that the transaction log lacks. openAndFence
// therefore first writes a "possibly modified" flag to disk. Without the flag, the read-only file would look
// like an unmodified replica after a crash.
func (d *Database) openAndFence(ctx context.Context) error {
	logged := d.History.exists()
	err := d.openReplica(ctx)
	if unreadable(err) && logged && d.Unfenced() {
		return d.evictUnreadable(ctx)
	}
	if errors.Is(err, ErrAbsent) {
		return d.Guard.Closed(d.Name)
	}
	if err != nil {
		return err
	}
	mark, err := d.readMark(ctx)
	fenced := false
	if err == nil {
		fenced, err = d.markCounts(mark)
	}
	// This cannot wait for Settle: once the node has the write lock, it checkpoints a stray WAL into the file.
	if err == nil && !fenced && !d.replica.Record().Open && logged {
		err = d.markDirty(ctx)
	}
	if err != nil {
		return err
	}
	// The markDirty call above may have closed the database to remove a stale WAL. In that case, run this
	// function again to reopen the database.
	if !d.IsOpen() {
		return d.openAndFence(ctx)
	}
	return d.fenceOpenFile(ctx)
}

// markCounts reports whether the given fence mark, as SQLite reads it, shows that the file is fenced.
//
// An overwritten file can look read-only, because SQLite may still find the old header in the WAL. So if the
// state record describes the file as unmodified, the mark must also be in the main file.
func (d *Database) markCounts(mark byte) (bool, error) {
	inFile, err := sqlitefile.FileMark(d.File.Files())
	return mark > sqlitefile.MarkWAL && (d.replica.Record().Open || inFile > sqlitefile.MarkWAL), err
}

// fenceWithin makes the open database read-only, and waits at most the given limit for an application's write
// transaction. On timeout, the error names the blocking process if that is known. A limit of 0 waits until ctx
// is done.
func (d *Database) fenceWithin(ctx context.Context, limit time.Duration) error {
	if limit == 0 {
		return d.fenceOpenFile(ctx)
	}
	closing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.fenceOpenFile(closing)
	if err != nil && ctx.Err() == nil && closing.Err() != nil {
		return fmt.Errorf("fence database %s within %v: %w", d.Name, limit, err)
	}
	return err
}

// fenceOpenFile makes an open database read-only. It takes the write lock and writes the fence mark, a
// read-only flag in the database header. If the file system has become read-only, the lock alone suffices: the
// mark cannot be written, but applications cannot write either.
func (d *Database) fenceOpenFile(ctx context.Context) error {
	open := !d.replica.Fenced()
	if err := d.replica.Fence(ctx); err != nil && !(d.replica.Fenced() && errors.Is(err, unix.EROFS)) {
		// Marking the file read-only failed, typically because the disk is full. If this node blocks writers by
		// keeping the write lock instead, tell the guard. That watchdog process could otherwise mistake the
		// held lock for a hang and kill the node.
		if d.replica.Fenced() && d.Unfenced() {
			err = errors.Join(err, d.Guard.Locked(guard.Database{Name: d.Name, Path: d.Path}))
		}
		return err
	}
	if open {
		d.Counts.Fences.Inc()
	}
	d.noteFenced()
	return d.Guard.Closed(d.Name)
}

// Unfence makes the database writable. If the file was read-only until now, Unfence returns true and the
// location in the WAL after which application commits will appear.
//
// Just before it allows writes to a read-only file, Unfence runs the callback under the write lock. The
// callback reports whether this node may still act as primary. If the callback returns false, Unfence returns
// [ErrDeposed].
func (d *Database) Unfence(ctx context.Context, valid func() bool) (place walstream.WALPosition, lifted bool, err error) {
	d.Handover.openedAt.Store(Clock())
	if err := d.Guard.Opening(guard.Database{Name: d.Name, Path: d.Path}); err != nil {
		return place, false, err
	}
	mark, err := d.replica.Mark()
	if err != nil {
		return place, false, err
	}
	if mark <= sqlitefile.MarkWAL && !d.replica.Fenced() {
		d.noteUnfenced()
		return place, false, nil
	}
	if err := d.replica.Fence(ctx); err != nil {
		return place, false, err
	}
	if !valid() {
		return place, false, fmt.Errorf("open %s for writing: %w", d.Path, ErrDeposed)
	}
	d.Handover.ClosedAt.Store(Clock())
	d.Handover.last.Store(nil)
	place, err = d.liftFence(ctx)
	return place, err == nil, err
}

// liftFence clears the fence mark and releases the write lock. A file with unexplained pages stays recorded as
// modified outside SQLite, so that it is read in full and quarantined when the node steps down.
func (d *Database) liftFence(ctx context.Context) (walstream.WALPosition, error) {
	place, err := d.replica.Unfence(ctx)
	if err != nil {
		return place, err
	}
	d.noteUnfenced()
	if d.Unexplained() {
		err = d.replica.NoteOdd()
	}
	return place, err
}
