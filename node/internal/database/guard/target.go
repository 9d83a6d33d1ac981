package guard

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	// reopenInterval is the minimum time between attempts to open a database in advance.
	reopenEvery = time.Second
	// maxPrepares limits how many databases are opened in advance concurrently, because each occupies a thread.
	openAtOnce = 2
	// replaceTimeout limits the wait for a file replacement to finish, because an application may already be
	// writing to the new file.
	replacing = 3 * time.Second
)

// target is a writable database that the guard has prepared for fencing. It belongs to the guard's main
// goroutine, which lends the fence to at most one other goroutine at a time: to open the files, to wait for
// the write lock, or to write the mark.
type target struct {
	Database
	fence  *apply.EmergencyFence
	lent   *loan         // non-nil while a background operation uses the fence
	tokens chan struct{} // semaphore that limits concurrent opens
	opened bool          // the database's files are open
	// placing tracks a replacement of the file that is in progress, or is nil.
	placing *sqlitedb.Placing
	tried   time.Duration // time of the last attempt to open the files
	wanted  time.Duration // when the guard first wanted the write lock, or 0
	held    time.Duration // when the guard acquired the write lock, or 0
	closed  chan struct{} // closed once close has closed the files
}

// asyncOp is a background operation that has exclusive use of a target's fence.
type loan struct {
	stop context.CancelFunc
	done chan struct{} // closed when the operation has finished
	at   time.Duration // completion time; like err, valid once done is closed
	err  error
	hold bool // the operation acquires the write lock
}

// newTarget returns a target and starts opening its files in the background once before is closed. before
// signals that any previous target for the file has been closed, because SQLite's locks do not allow two
// owners in one process.
func newTarget(db Database, before <-chan struct{}, tokens chan struct{}) *target {
	t := &target{Database: db, fence: apply.NewEmergencyFence(db.Path), tokens: tokens, closed: make(chan struct{})}
	t.prepare(before)
	return t
}

// startOp runs do in the background with exclusive use of the fence.
func (t *target) lend(hold bool, do func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	l := &loan{stop: stop, done: make(chan struct{}), hold: hold}
	t.lent = l
	go func() { // l.stop cancels it; idle, await or close collects it
		defer close(l.done)
		l.err = do(ctx)
		l.at = bootTime()
	}()
}

// prepare starts opening the database in the background.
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

// idle reports whether no background operation is running. If one has just finished, idle records its
// result. It does not block.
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
	case l.err != nil: // a persistent error is logged when the database is fenced
		t.opened = false
	case l.hold:
		t.opened, t.held = true, l.at
	default:
		t.opened = true
	}
	return true
}

// hold acquires the write lock without blocking: immediately if it is free, and otherwise by waiting for it
// in the background. If the target is not open yet, hold only records when the lock was first wanted.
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

// release releases the write lock if it is held, and cancels any wait for it.
func (t *target) letGo() error {
	t.wanted = 0
	if t.lent != nil && t.lent.hold {
		t.lent.stop()
		<-t.lent.done // brief: a signal interrupts the wait
	}
	if !t.here() || t.held == 0 {
		return nil
	}
	t.held = 0
	return t.fence.Release()
}

// retryOpen reopens a target that failed to open or was replaced, once reopenInterval has passed and any
// replacement has finished.
func (t *target) upkeep(now time.Duration) {
	if t.here() && !t.opened && now >= t.tried+reopenEvery && (t.placing == nil || t.placing.Ended()) {
		t.placing = nil
		t.prepare(gone())
	}
}

// checkReplaced detects that the file was replaced, so that retryOpen reopens it when the replacement has
// finished.
func (t *target) recheck() {
	if t.here() && t.opened && t.held == 0 && t.fence.Stale() {
		t.opened, t.placing = false, sqlitedb.NewPlacing(replacing, t.Path, t.Path+"-wal")
	}
}

// close closes the database's files in the background, and then closes t.closed.
func (t *target) close() {
	if t.lent != nil {
		t.lent.stop()
	}
	lent := t.lent
	go func() { // only a later target for the same path waits for this
		defer close(t.closed)
		if lent != nil {
			<-lent.done
		}
		_ = t.fence.Close() // nothing was written
	}()
}

// closedChan returns a closed channel, for callers that have nothing to wait for.
func gone() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
