package guard

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// outcome is the result of fencing one database or several. The outcome for several databases is the
// highest of their individual outcomes.
type outcome int

const (
	fencedAll    outcome = iota // the guard has durably fenced every database
	fencedByNode                // the node fenced some or all of them, and notifies the voters itself
	unfenceable                 // the path is not a regular file: SQLite cannot write to it either
	superseded                  // the node has restarted and fences the databases itself
)

const (
	// superviseInterval is how often the guard, while fencing, checks whether the node has restarted, has
	// fenced a database itself, or hangs while holding a write lock.
	superviseInterval = 5 * time.Millisecond
	// retryInterval is the delay after a failed attempt to fence.
	retryInterval = 200 * time.Millisecond
	// maxFenceOps limits how many databases are opened at once and, separately, how many fence marks are
	// written at once, because each operation occupies a thread. Applications cannot write while a database
	// waits its turn for the mark, because the guard already holds its write lock.
	maxFenceOps = 32
)

// fenceRound fences all databases that were writable at one moment. It handles them concurrently, so that a
// busy database does not delay the others.
type fenceRound struct {
	g     *guard
	v     view
	began time.Duration
	jobs  []*job
	// Semaphores that limit concurrent opens and mark writes.
	opening, marking chan struct{}
}

// job is the fencing of one database.
type job struct {
	*target
	stop      context.CancelFunc
	done      chan struct{} // closed when the job has finished
	end       outcome       // result of the job; valid once done is closed
	blockedAt time.Duration // When the guard began to block writers. Valid once done is closed, and only if end is fencedAll.
}

func newFenceRound(g *guard, v view) *fenceRound {
	w := &fenceRound{g: g, v: v, began: bootTime(), opening: make(chan struct{}, maxFenceOps),
		marking: make(chan struct{}, maxFenceOps)}
	for _, t := range g.targets {
		w.jobs = append(w.jobs, &job{target: t, done: make(chan struct{})})
	}
	return w
}

// run blocks until every job has finished or a restarted node has taken over.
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

// fence makes one database read-only. It retries until ctx is done, because only this process's locks keep
// writers out until the fence mark is on disk. If it already holds the write lock, it makes one attempt even
// if ctx is done. It does not retry if the path is missing or is not a regular file.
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

// await waits for the target's background operation, if any, and records its result. It cancels the
// operation when ctx is done.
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

// tryFence makes one attempt to open the database, take its write lock and write the mark.
func (w *fenceRound) tryFence(ctx context.Context, j *job) error {
	if j.heldAt == 0 {
		if err := withToken(w.opening, func() error { return j.fence.Open(ctx) }); err != nil {
			// Continue without the write lock: Fence can block writers even if the files cannot be opened.
			return j.fence.Fence(ctx)
		}
		if err := j.fence.Hold(ctx); err != nil {
			return err
		}
		j.heldAt = bootTime()
	}
	j.blockedAt, j.heldAt = j.heldAt, 0
	// Limit concurrent writes of the fence mark. The guard already holds the write lock here, so no
	// application's transaction can make Fence wait and tie up a semaphore slot.
	return withToken(w.marking, func() error { return j.fence.Fence(ctx) })
}

// withToken runs do while holding a slot of the semaphore tokens.
func withToken(tokens chan struct{}, do func() error) error {
	tokens <- struct{}{}
	defer func() { <-tokens }()
	return do()
}

// supervise runs periodically during fencing. It cancels the jobs for databases that the node has fenced
// itself. It kills a hung node that holds a write lock, unless the node has announced that lock with
// [Client.Locked]. It reports whether the node has restarted.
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

// close closes the files of all databases in this round. If a database becomes writable again, the guard
// opens it again.
func (w *fenceRound) close() {
	for _, j := range w.jobs {
		if err := j.fence.Close(); err != nil {
			w.g.log.Warn("cannot close database", "database", j.Name, "error", err)
		}
	}
}

// blockedAt returns the time by which the guard had blocked writers on all databases. It also returns how
// long the guard waited for the write lock of the database that was blocked last.
func (w *fenceRound) blockedAt() (at, waited time.Duration) {
	for _, j := range w.jobs {
		if j.blockedAt > at {
			at, waited = j.blockedAt, j.blockedAt-j.wantedAt
		}
	}
	return at, waited
}

// nodeHung reports whether the node is suspended or has exceeded killTimeout, and so cannot be expected to
// fence by itself.
func (w *fenceRound) nodeHung(now time.Duration) bool {
	return w.g.node.stopped() || now >= max(w.v.deadline, w.began)+w.v.killTimeout()
}
