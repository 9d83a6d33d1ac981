package guard

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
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
	// fencedByNode means that the node made one of the databases read-only before the guard process could. The
	// guard then leaves it to the node to tell the voters that writes have stopped.
	fencedByNode
	// unfenceable means that a database could not be made read-only because its path is not a regular file.
	unfenceable
	// superseded means that the node has restarted and takes over making the databases read-only.
	superseded
)

const (
	// superviseInterval is how often the guard process checks on the node while making databases read-only. The
	// guard skips a database that the node has already handled, and kills a hung node that holds a write lock.
	superviseInterval = 5 * time.Millisecond
	// retryInterval is the delay after a failed attempt to fence.
	retryInterval = 200 * time.Millisecond
	// maxFenceOps is the concurrency limit for each of two operations: opening a database, and marking it
	// read-only. Each operation occupies a thread.
	//
	// The limit on marking cannot let writes through, because a queued database is already write-locked.
	maxFenceOps = 32
)

// fenceRound is one pass that fences (makes read-only) the databases that are writable when it starts. It
// handles them concurrently, so that a busy database does not delay the others.
type fenceRound struct {
	g     *guard
	v     view
	began time.Duration
	jobs  []*job
	hang  hangDetector
	// resumed is set once the guard has resumed the node. It does so only once, in case the node is suspended again.
	resumed bool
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
	// blockedAt is the CLOCK_BOOTTIME time at which writes to the database stopped. It is valid only after the
	// job has finished with the outcome [fencedAll], which means success.
	blockedAt time.Duration
	// lockKept is set if a full disk prevented marking the database read-only. The write lock then stays held,
	// to block writers instead.
	lockKept bool
	// checkpoints belongs to the supervising goroutine.
	checkpoints checkpointProbe
}

func newFenceRound(g *guard, v view) *fenceRound {
	w := &fenceRound{g: g, v: v, began: bootTime(), opening: make(chan struct{}, maxFenceOps),
		marking: make(chan struct{}, maxFenceOps)}
	for _, t := range g.targets {
		w.jobs = append(w.jobs, &job{target: t, done: make(chan struct{})})
	}
	return w
}

// run makes the databases read-only in parallel and returns the combined outcome. If the node restarts
// meanwhile, run stops early, because the node then makes the remaining databases read-only itself.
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
	// A node that is suspended while it restarts a WAL does not prevent fencing, but would block readers indefinitely.
	if w.g.node.stopped() {
		w.killIfHolding(bootTime(), w.jobs, sqlitefile.LockRead(1))
	}
	end := fencedAll
	for _, j := range w.jobs {
		end = max(end, j.end)
	}
	return end
}

// fence marks one database read-only on disk. A lock alone would vanish when this process exits, so fence
// retries until the mark is written or ctx is done. It gives up if the path is missing or is not a regular
// file.
//
// If j already holds the write lock, fence makes one attempt even when ctx is done.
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

// await waits for the job's background operation, if there is one, and records the result. That operation
// either opens the database or acquires the write lock. When ctx is done, await cancels the operation.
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
			// The database failed to open, perhaps because it is damaged. Call the Fence method anyway: it can
			// lock writers out by invalidating the wal-index, which needs no readable database.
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
	// The w.marking semaphore limits how many databases are marked read-only at once. The write lock was taken
	// beforehand, so that a wait for an application's transaction never ties up the semaphore.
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

// The guard process makes the node's databases read-only with one job per database. supervise runs periodically
// during that work, and cancels a job if the node no longer lists its database as writable. It returns true if
// the node has restarted and takes over the work.
//
// supervise also kills a hung node that holds a write lock. It ignores locks that the node holds on purpose to
// block writers (see [Client.Locked]). It resumes a suspended node for which a checkpoint may be waiting.
func (w *fenceRound) supervise() (superseded bool) {
	g, now := w.g, bootTime()
	g.page.setBeat(now)
	if g.node.dead() {
		return g.currentRunID() != g.runID
	}
	if _, err := g.page.read(); err != nil {
		return false // the main loop logs read errors
	}
	var pending []*job
	for _, j := range w.jobs {
		select {
		case <-j.done:
			continue
		default:
		}
		if db, listed := g.page.cached.listed[j.Name]; !listed {
			j.stop()
		} else if !db.Locked {
			pending = append(pending, j)
		}
	}
	if len(pending) > 0 && now >= w.hang.last.at+hangSampleInterval {
		w.resumeForCheckpoint(pending)
		w.killIfHung(now, pending)
	}
	return false
}

// killIfHung kills the node if it is hung and holds the write lock of a pending database.
func (w *fenceRound) killIfHung(now time.Duration, pending []*job) {
	g := w.g
	sample := nodeSample{at: now, pending: len(pending), stopped: g.node.stopped(), onDisk: g.node.waitsForDisk()}
	if !w.hang.hung(sample, w.v.table.Lease) {
		return
	}
	if !w.killIfHolding(now, pending, sqlitefile.LockWrite, sqlitefile.LockRecover, sqlitefile.LockRead(1)) {
		w.hang.idle = 0 // an application holds the lock, so the node is only waiting too
	}
}

// killIfHolding kills the node if it holds one of the given locks of a job's database, and reports whether it does.
func (w *fenceRound) killIfHolding(now time.Duration, jobs []*job, locks ...int64) bool {
	g := w.g
	locked := g.node.exclusiveLocks(locks...)
	for _, j := range jobs {
		if shm, err := shmID(j.Path); err != nil || !locked[shm] {
			continue
		}
		g.log.Error("node is hung and prevents fencing of a database; killing it",
			"database", j.Name, "pid", g.node.pid, "lease_ended", (now - cmp.Or(w.v.deadline, w.began)).Round(time.Millisecond))
		if err := g.node.kill(); err != nil {
			g.log.Error("cannot kill node", "error", err)
		}
		return true
	}
	return false
}

// close closes the database files that the guard process opened in order to make them read-only. If a database
// becomes writable again later, the guard reopens it.
func (w *fenceRound) close() {
	for _, j := range w.jobs {
		if err := errors.Join(j.fence.Close(), j.checkpoints.close()); err != nil {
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
