package guard

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	// reopenInterval is the minimum time between attempts to open a database in advance.
	reopenInterval = time.Second
	// maxPrepares limits how many databases are opened in advance concurrently, because each occupies a thread.
	maxPrepares = 2
	// replaceTimeout limits how long the guard waits for another program to finish replacing a database file.
	// The guard waits for the database and WAL to stop changing, which might never happen if an application is
	// already writing.
	replaceTimeout = 3 * time.Second
)

// target is a writable database that the guard keeps open, so that it can fence it quickly. The guard's main
// goroutine owns it. At most one other goroutine at a time uses the fence field, to open the files, wait for
// the write lock or write the fence mark.
type target struct {
	Database
	fence  *apply.EmergencyFence
	op     *asyncOp      // non-nil while a background operation uses the fence
	tokens chan struct{} // semaphore that limits concurrent opens
	opened bool          // the database's files are open
	// placing detects when another program has finished replacing the file. It is nil if no replacement is in
	// progress.
	placing  *sqlitedb.Placing
	triedAt  time.Duration // time of the last attempt to open the files
	wantedAt time.Duration // when the guard first wanted the write lock, or 0
	heldAt   time.Duration // when the guard acquired the write lock, or 0
	closed   chan struct{} // Closed when the close method has finished closing the files.
}

// asyncOp is a goroutine that opens a database or waits for its write lock. While it runs, no other
// goroutine may use target.fence.
type asyncOp struct {
	stop context.CancelFunc
	done chan struct{} // closed when the operation has finished
	at   time.Duration // completion time; like err, valid once done is closed
	err  error
	hold bool // true if the operation takes the write lock, false if it opens the files
}

// newTarget returns a target for db and opens its files in the background. Opening starts only once the
// channel before is closed, which signals that a previous target for the same file has closed its files.
// SQLite's locks do not allow two owners in one process.
func newTarget(db Database, before <-chan struct{}, tokens chan struct{}) *target {
	t := &target{Database: db, fence: apply.NewEmergencyFence(db.Path), tokens: tokens, closed: make(chan struct{})}
	t.prepare(before)
	return t
}

// startOp runs do in a new goroutine, which has exclusive use of t.fence until it ends. hold is true if do
// takes the write lock.
func (t *target) startOp(hold bool, do func(context.Context) error) {
	ctx, stop := context.WithCancel(context.Background())
	l := &asyncOp{stop: stop, done: make(chan struct{}), hold: hold}
	t.op = l
	go func() { // l.stop cancels this goroutine. The methods idle, await and close check for its end.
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
	case l.err != nil: // Do not log the error here. If it persists, it is logged when the guard fences the database.
		t.opened = false
	case l.hold:
		t.opened, t.heldAt = true, l.at
	default:
		t.opened = true
	}
	return true
}

// hold starts to acquire the write lock and returns without blocking. It takes a free lock immediately, and
// otherwise waits for it in the background. If the files are not open yet, hold only records when the lock
// was first wanted.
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
		<-t.op.done // This is brief, because a signal interrupts the wait for the lock.
	}
	if !t.idle() || t.heldAt == 0 {
		return nil
	}
	t.heldAt = 0
	return t.fence.Release()
}

// retryOpen reopens a target that failed to open or was replaced, once reopenInterval has passed and any
// replacement has finished.
func (t *target) retryOpen(now time.Duration) {
	if t.idle() && !t.opened && now >= t.triedAt+reopenInterval && (t.placing == nil || t.placing.Ended()) {
		t.placing = nil
		t.prepare(closedChan())
	}
}

// checkReplaced detects that the file was replaced, so that retryOpen reopens it when the replacement has
// finished.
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
	go func() { // Only newTarget, when it reopens the same path, waits for this goroutine.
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
