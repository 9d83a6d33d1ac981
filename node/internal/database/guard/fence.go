package guard

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// outcome is the result of trying to make one or more databases read-only. Results for several databases are
// combined by taking the numerically largest constant, so the order of the constants matters.
type outcome int

const (
	// fencedAll means that the guard process has durably made each database read-only, or found its file
	// missing.
	fencedAll outcome = iota
	// fencedByNode means that the node, not its guard process, made one of the databases read-only. Notifying
	// the voters is then the node's job.
	fencedByNode
	// unfenceable means that a database could not be made read-only because its path is not a regular file.
	unfenceable
	// superseded means that the node has restarted and takes over making the databases read-only.
	superseded
)

const (
	// superviseInterval is how often the guard process checks on the node while making databases read-only. The
	// node may have done that work itself, or may be hung with a write lock.
	superviseInterval = 5 * time.Millisecond
	// retryInterval is the delay after a failed attempt to fence.
	retryInterval = 200 * time.Millisecond
	// maxFenceOps limits how many databases are opened concurrently, and separately how many are marked
	// read-only. Each such operation occupies a thread.
	//
	// A database that waits to be marked is already locked, so the limit on marking lets no writes through.
	maxFenceOps = 32
)

// fenceRound is one pass that fences (makes read-only) the databases that are writable when it starts. It
// handles them concurrently, so that a busy database does not delay the others.
type fenceRound struct {
	g     *guard
	v     view
	began time.Duration
	jobs  []*job
	// Two semaphores. One limits concurrent database opens, and the other limits concurrent writes to database
	// headers.
	opening, marking chan struct{}
}

// job tracks the work of making one database read-only.
type job struct {
	*target
	stop context.CancelFunc
	done chan struct{} // closed when the job has finished
	end  outcome       // result of the job; valid once done is closed
	// blockedAt is when writes to the database stopped. It is valid only after the job has finished with the
	// outcome [fencedAll].
	blockedAt time.Duration
	// lockKept is set if a full disk prevented marking the database read-only. The write lock then stays held,
	// to block writers instead.
	lockKept bool
}

func newFenceRound(g *guard, v view) *fenceRound {
	w := &fenceRound{g: g, v: v, began: bootTime(), opening: make(chan struct{}, maxFenceOps),
		marking: make(chan struct{}, maxFenceOps)}
	for _, t := range g.targets {
		w.jobs = append(w.jobs, &job{target: t, done: make(chan struct{})})
	}
	return w
}

// run makes the databases read-only in parallel and returns the combined outcome. It runs in the guard process,
// and leaves any remaining work to the node if the node restarts.
func (w *fenceRound) run() outcome {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, j := range w.jobs {
		var ctx context.Context
		ctx, j.stop = context.WithCancel(context.Background())
		wg.Go(func() {
			defer close(j.done)
			j.end = w.fence(ctx, j)
		})
	}
	defer func() {
		for _, j := range w.jobs {
			j.stop()
		}
	}()
	tick := time.NewTicker(superviseInterval)
	defer tick.Stop()
	for _, j := range w.jobs {
		for waiting := true; waiting; {
			select {
			case <-j.done:
				waiting = false
			case <-tick.C:
				if w.supervise() {
					return superseded
				}
			}
		}
	}
	end := fencedAll
	for _, j := range w.jobs {
		end = max(end, j.end)
	}
	return end
}

// fence marks one database read-only on disk. It retries failures until ctx is done, because this process's
// locks block writers only while it runs.
//
// It gives up if the path is missing or is not a regular file.
//
// If the write lock is already held, cancellation does not prevent the first attempt.
func (w *fenceRound) fence(ctx context.Context, j *job) outcome {
	j.await(ctx)
	warned := ""
	for j.heldAt != 0 || ctx.Err() == nil {
		err := w.tryFence(ctx, j)
		switch {
		case err == nil:
			return fencedAll
		case ctx.Err() != nil:
			return fencedByNode
		}
		switch sqlitedb.Refused(err) {
		case sqlitedb.NotFound: // a missing file has no writers
			j.blockedAt = bootTime()
			return fencedAll
		case sqlitedb.NotRegular:
			w.g.log.Error("guard cannot fence a path that is no longer a regular database file", "database", j.Name,
				"error", err)
			return unfenceable
		}
		if text := err.Error(); text != warned {
			warned = text
			message := "guard cannot fence a database yet"
			if errors.Is(err, sqlitefile.ErrRevoked) {
				message = "guard cannot mark a database read-only; it locks all clients out until the node repairs the file"
			}
			w.g.log.Error(message, "database", j.Name, "error", err)
		}
		backoff.Sleep(ctx, retryInterval)
	}
	return fencedByNode
}

// await waits for any goroutine that is still opening the database or acquiring its write lock, and records the
// result. It cancels that goroutine when ctx is done.
func (j *job) await(ctx context.Context) {
	if op := j.op; op != nil {
		select {
		case <-op.done:
		case <-ctx.Done():
			op.stop()
			<-op.done
		}
	}
	j.idle()
}

// tryFence makes one attempt to open the database, take its write lock and write the fence mark, a read-only
// flag in the database header.
func (w *fenceRound) tryFence(ctx context.Context, j *job) error {
	stillBlocked := j.lockKept && !j.fence.Stale()
	j.lockKept = false
	if j.heldAt == 0 {
		if err := withToken(w.opening, func() error { return j.fence.Open(ctx) }); err != nil {
			// The database failed to open, perhaps because it is damaged. Fence can still lock writers out of a
			// damaged database, by invalidating its wal-index.
			err = j.fence.Fence(ctx)
			j.blockedAt = bootTime()
			return err
		}
		if err := j.fence.Hold(ctx); err != nil {
			return err
		}
		j.heldAt = bootTime()
	}
	if !stillBlocked {
		j.blockedAt = j.heldAt
	}
	j.heldAt = 0
	// Limit concurrent writes to database headers. The write lock is already held, so no goroutine occupies a
	// slot while waiting for an application.
	err := withToken(w.marking, func() error { return j.fence.Fence(ctx) })
	j.lockKept = errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	return err
}

// withToken runs do while holding a slot of the semaphore tokens.
func withToken(tokens chan struct{}, do func() error) error {
	tokens <- struct{}{}
	defer func() { <-tokens }()
	return do()
}

// supervise checks on the node while its guard process is making the databases read-only. The guard drops work
// that the node takes over. The result is true if the node has restarted and so takes over all of it.
//
// A hung node that holds a write lock is killed, unless it has announced that lock with [Client.Locked].
func (w *fenceRound) supervise() (superseded bool) {
	g, now := w.g, bootTime()
	g.page.setBeat(now)
	if g.node.dead() {
		return g.currentRunID() != g.runID
	}
	current, err := g.page.read()
	if err != nil {
		return false // the main loop logs read errors
	}
	for _, j := range w.jobs {
		select {
		case <-j.done:
			continue
		default:
		}
		if !current.table.has(j.Name) {
			j.stop()
			continue
		}
		if current.table.locked(j.Name) {
			continue
		}
		if now < w.began+superviseInterval || !w.nodeHung(now) || !g.node.blocksWriters(j.Path) {
			continue
		}
		g.log.Error("node is hung and prevents fencing of a database; killing it",
			"database", j.Name, "pid", g.node.pid, "lease_ended", (now - w.v.deadline).Round(time.Millisecond))
		if err := g.node.kill(); err != nil {
			g.log.Error("cannot kill node", "error", err)
		}
		return false
	}
	return false
}

// close closes the database files that the guard process opened in order to make them read-only. If a database
// becomes writable again later, the guard reopens it.
func (w *fenceRound) close() {
	for _, j := range w.jobs {
		if err := j.fence.Close(); err != nil {
			w.g.log.Warn("cannot close database", "database", j.Name, "error", err)
		}
	}
}

// blockedAt returns when writers were blocked on the last of the databases, and how long it took to get that
// database's write lock.
func (w *fenceRound) blockedAt() (at, waited time.Duration) {
	for _, j := range w.jobs {
		if j.blockedAt > at {
			at, waited = j.blockedAt, j.blockedAt-j.wantedAt
		}
	}
	return at, waited
}

// nodeHung reports whether the node is suspended or has taken too long to make its databases read-only. The
// time limit counts from the lease deadline or from the start of w, whichever is later.
func (w *fenceRound) nodeHung(now time.Duration) bool {
	return w.g.node.stopped() || now >= max(w.v.deadline, w.began)+w.v.killTimeout()
}
