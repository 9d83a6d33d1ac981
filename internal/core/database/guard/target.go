package guard

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	// reopenInterval is the minimum time between background attempts to open a watched database.
	reopenInterval = time.Second
	// maxPrepares limits how many watched databases are opened concurrently in the background, because each
	// open occupies a thread.
	maxPrepares = 2
	// replaceTimeout limits the wait for another program to finish replacing a database file. A replacement
	// counts as finished when the database and its WAL stop changing. That might never happen if an application
	// is already writing to the new file.
	replaceTimeout = 3 * time.Second
)

// A target is a writable database that the guard, a watchdog process, keeps open in order to make it read-only
// quickly.
//
// A target is not safe for concurrent use. The guard's main goroutine owns it until the database must be made
// read-only. A dedicated goroutine then takes over. Slow steps, such as opening the files, run in the
// background, at most one at a time.
type target struct {
	Database
	fence *apply.EmergencyFence
	// op is the background operation that opens the files or waits for the write lock, or nil if there is none.
	op     *asyncOp
	tokens chan struct{} // semaphore that limits concurrent opens
	// The opened flag means that the database is open and ready to be locked.
	opened bool
	// While another program is replacing the database file, this field detects when it has finished. It is nil
	// at other times.
	placing *sqlitedb.Placing
	triedAt time.Duration // time of the last attempt to open the files, on CLOCK_BOOTTIME
	// wantedAt is the CLOCK_BOOTTIME time at which this process began to need the write lock, or 0 if it does
	// not need the lock.
	wantedAt time.Duration
	// heldAt is the CLOCK_BOOTTIME time at which this process acquired the write lock, or 0.
	heldAt time.Duration
	closed chan struct{} // Closed when the close method has finished closing the files.
}

// asyncOp is a goroutine that opens a database or waits for its write lock. While it runs, no other goroutine
// may use that database's [apply.EmergencyFence].
type asyncOp struct {
	stop context.CancelFunc
	done chan struct{} // closed when the operation has finished
	// at is the completion time on CLOCK_BOOTTIME. It and the err field are valid once the done channel is
	// closed.
	at  time.Duration
	err error
	// The hold flag identifies this background goroutine's task: true for acquiring the write lock, false for
	// opening the database.
	hold bool
}

// newTarget opens a writable database in the background, so that it can be made read-only quickly later.
//
// This process may still be closing an earlier handle on the same file, and two handles would break each
// other's SQLite locks. The "before" channel signals that the earlier handle is closed, and the open waits for
// that signal.
func newTarget(db Database, before <-chan struct{}, tokens chan struct{}) *target {
	t := &target{Database: db, fence: apply.NewEmergencyFence(db.Path), tokens: tokens, closed: make(chan struct{})}
	t.prepare(before)
	return t
}

// startOp runs the callback in a new goroutine. Until that goroutine ends, no other may use t.fence. Set "hold"
// if the callback takes the write lock, so that its success is recorded as holding the lock.
func (t *target) startOp(hold bool, do func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	l := &asyncOp{stop: stop, done: make(chan struct{}), hold: hold}
	t.op = l
	// This goroutine ends when the callback returns. Canceling ctx makes the callback return early.
	go func() {
		defer close(l.done)
		l.err = do(ctx)
		l.at = bootTime()
	}()
}

// prepare starts opening the database in the background.
func (t *target) prepare(before <-chan struct{}) {
	t.triedAt = bootTime()
	t.startOp(false, func(ctx context.Context) error {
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
func (t *target) idle() bool {
	if t.op == nil {
		return true
	}
	select {
	case <-t.op.done:
	default:
		return false
	}
	l := t.op
	t.op = nil
	l.stop()
	switch {
	// Do not log the error here. A persistent error recurs in [fenceRound.fence], which logs it.
	case l.err != nil:
		t.opened = false
	case l.hold:
		t.opened, t.heldAt = true, l.at
	default:
		t.opened = true
	}
	return true
}

// hold starts acquiring the database's write lock, and never blocks. If the lock is busy, a background
// goroutine acquires it and leaves it held. If the database is not open yet, the caller must try again later.
func (t *target) hold() {
	if t.wantedAt == 0 {
		t.wantedAt = bootTime()
	}
	if !t.idle() || t.heldAt != 0 || !t.opened {
		return
	}
	if ok, err := t.fence.TryHold(); ok && err == nil {
		t.heldAt = bootTime()
		return
	}
	t.startOp(true, t.fence.Hold)
}

// release releases the write lock if it is held, and cancels any wait for it.
func (t *target) release() error {
	t.wantedAt = 0
	if t.op != nil && t.op.hold {
		t.op.stop()
		// Wait for the canceled goroutine to exit. This is quick, because cancellation interrupts its blocking
		// request for the database's write lock.
		<-t.op.done
	}
	if !t.idle() || t.heldAt == 0 {
		return nil
	}
	t.heldAt = 0
	return t.fence.Release()
}

// retryOpen starts reopening the database if an earlier attempt failed or its file was replaced. It does
// nothing until reopenInterval has passed since the last attempt, or while another program is still replacing
// the file.
func (t *target) retryOpen(now time.Duration) {
	if t.idle() && !t.opened && now >= t.triedAt+reopenInterval && (t.placing == nil || t.placing.Ended()) {
		t.placing = nil
		t.prepare(closedChan())
	}
}

// checkReplaced checks whether another program has replaced or removed the open database file. If so, it
// arranges for the database to be reopened after the files at the path stop changing.
func (t *target) checkReplaced() {
	if t.idle() && t.opened && t.heldAt == 0 && t.fence.Stale() {
		t.opened, t.placing = false, sqlitedb.NewPlacing(replaceTimeout, t.Path, t.Path+"-wal")
	}
}

// close closes the database's files in the background, and then closes t.closed.
func (t *target) close() {
	if t.op != nil {
		t.op.stop()
	}
	op := t.op
	// Close the files in the background, so that the guard's main loop does not block.
	go func() {
		defer close(t.closed)
		if op != nil {
			<-op.done
		}
		_ = t.fence.Close() // The error does not matter, because nothing was written.
	}()
}

// closedChan returns a closed channel, for callers that have nothing to wait for.
func closedChan() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}
