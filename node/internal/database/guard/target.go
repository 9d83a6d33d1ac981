package guard

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	// reopenEvery is the pause before a database that could not be made ready is
	// tried again.
	reopenEvery = time.Second
	// openAtOnce bounds how many are made ready at a time: each takes a thread.
	openAtOnce = 2
	// replacing bounds the wait for a replaced file to be whole: an application may write to it already.
	replacing = 3 * time.Second
)

// target is a database that is open to writers, made ready to be closed. The
// guard's own goroutine uses it, and lends the fence to one other at a time: to
// one that opens, one that queues for the write lock, or one that fences.
type target struct {
	Database
	fence  *apply.EmergencyFence
	lent   *loan         // nil: the fence is here
	tokens chan struct{} // one is held while the database is opened ahead of time
	opened bool          // the fence was made ready
	// placing follows the steps in which the file is being replaced; nil: it is not.
	placing *sqlitedb.Placing
	tried   time.Duration // when that was tried last
	wanted  time.Duration // since when writers are to be kept out; 0: they are not
	held    time.Duration // since when they are; 0: they are not
	closed  chan struct{} // closed when nothing of it is open any more
}

// loan is work that goes on with a target's fence.
type loan struct {
	stop context.CancelFunc
	done chan struct{} // closed when the fence is back
	at   time.Duration // when it was done; valid once done is closed, as err is
	err  error
	hold bool // it queues for the write lock
}

// newTarget returns one that becomes ready by itself. before is closed when
// whatever this process had open of the file is not any more: SQLite's locks
// suffer no two owners in one process.
func newTarget(db Database, before <-chan struct{}, tokens chan struct{}) *target {
	t := &target{Database: db, fence: apply.NewEmergencyFence(db.Path), tokens: tokens, closed: make(chan struct{})}
	t.prepare(before)
	return t
}

// lend lets do have the fence.
func (t *target) lend(hold bool, do func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	l := &loan{stop: stop, done: make(chan struct{}), hold: hold}
	t.lent = l
	go func() { // ends when l.stop is called at the latest; back or close waits for it
		defer close(l.done)
		l.err = do(ctx)
		l.at = bootTime()
	}()
}

// prepare opens the database ahead of time.
func (t *target) prepare(before <-chan struct{}) {
	t.tried = bootTime()
	t.lend(false, func(ctx context.Context) error {
		select {
		case <-before:
		case <-ctx.Done():
			return ctx.Err()
		}
		select {
		case t.tokens <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		defer func() { <-t.tokens }()
		return t.fence.Open(ctx)
	})
}

// here tells whether the fence is here, without waiting, and takes note of what
// came of a loan.
func (t *target) here() bool {
	if t.lent == nil {
		return true
	}
	select {
	case <-t.lent.done:
	default:
		return false
	}
	l := t.lent
	t.lent = nil
	l.stop()
	switch {
	case l.err != nil: // said when it has to be closed, if it lasts
		t.opened = false
	case l.hold:
		t.opened, t.held = true, l.at
	default:
		t.opened = true
	}
	return true
}

// seize keeps writers out from now on, if it is ready for that: at once if nobody
// writes just now, or else as soon as it gets the lock from the kernel's queue. It
// never waits.
func (t *target) seize() {
	if t.wanted == 0 {
		t.wanted = bootTime()
	}
	if !t.here() || t.held != 0 || !t.opened {
		return
	}
	if ok, err := t.fence.TryHold(); ok && err == nil {
		t.held = bootTime()
		return
	}
	t.lend(true, t.fence.Hold)
}

// letGo lets writers in again, if they were kept out, and waits for nobody in the
// queue any more.
func (t *target) letGo() error {
	t.wanted = 0
	if t.lent != nil && t.lent.hold {
		t.lent.stop()
		<-t.lent.done // told by a signal: it takes a moment
	}
	if !t.here() || t.held == 0 {
		return nil
	}
	t.held = 0
	return t.fence.Release()
}

// upkeep tries again what could not be made ready.
func (t *target) upkeep(now time.Duration) {
	if t.here() && !t.opened && now >= t.tried+reopenEvery && (t.placing == nil || t.placing.Ended()) {
		t.placing = nil
		t.prepare(gone())
	}
}

// recheck has upkeep open a file anew that was replaced, once it is in its place.
func (t *target) recheck() {
	if t.here() && t.opened && t.held == 0 && t.fence.Stale() {
		t.opened, t.placing = false, sqlitedb.NewPlacing(replacing, t.Path, t.Path+"-wal")
	}
}

// close closes the database without waiting for it; closed is closed then.
func (t *target) close() {
	if t.lent != nil {
		t.lent.stop()
	}
	lent := t.lent
	go func() { // newTarget waits for it, or nobody: it ends with the process
		defer close(t.closed)
		if lent != nil {
			<-lent.done
		}
		_ = t.fence.Close() // nothing was written
	}()
}

// gone returns a channel that is closed: there is nothing to wait for.
func gone() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
