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

// How a guard's work has ended.
type outcome int

const (
	fencedAll    outcome = iota // every database is fenced, durable
	fencedByNode                // the node has done it, of some or all, and says so itself
	unable                      // the path is not a regular file: SQLite cannot write to it either
	superseded                  // the data dir has another life, which fences
)

const (
	// superviseEvery is how often it is looked what keeps a fence from being put up.
	superviseEvery = 5 * time.Millisecond
	// retryEvery is the pause after a fence could not be written.
	retryEvery = 200 * time.Millisecond
	// workAtOnce bounds how many are opened, and how many are marked, at a time: each
	// takes a thread. Nobody writes to those that wait to be marked.
	workAtOnce = 32
)

// work is the fencing of all databases that were open at one moment, at the
// same time: one that is busy is queued for while the others go on.
type work struct {
	g     *guard
	v     view
	began time.Duration
	jobs  []*job
	// One token for each that is being opened, or being marked.
	opening, marking chan struct{}
}

// job is one database.
type job struct {
	*target
	stop   context.CancelFunc
	done   chan struct{} // closed when it has ended
	end    outcome       // valid once done is closed
	closed time.Duration // since when nobody writes; valid once done is closed, if end is fencedAll
}

func newWork(g *guard, v view) *work {
	w := &work{g: g, v: v, began: bootTime(), opening: make(chan struct{}, workAtOnce),
		marking: make(chan struct{}, workAtOnce)}
	for _, t := range g.targets {
		w.jobs = append(w.jobs, &job{target: t, done: make(chan struct{})})
	}
	return w
}

// run returns when all are fenced, or somebody else does it.
func (w *work) run() outcome {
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
	tick := time.NewTicker(superviseEvery)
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

// fence fences one database, however long that takes, until ctx ends. If writers
// are kept out already it is done whatever ctx says. Without the mark, writers stay
// out only while this process has the files open, so the job continues until the
// mark is durable or the node takes over.
func (w *work) fence(ctx context.Context, j *job) outcome {
	j.await(ctx)
	warned := ""
	for j.held != 0 || ctx.Err() == nil {
		err := w.putUp(ctx, j)
		switch {
		case err == nil:
			return fencedAll
		case ctx.Err() != nil:
			return fencedByNode
		}
		switch sqlitedb.Refused(err) {
		case sqlitedb.NotFound: // no file, no writer
			j.closed = bootTime()
			return fencedAll
		case sqlitedb.NotRegular:
			w.g.log.Error("guard can't close a file to writers that is no such database any more", "database", j.Name,
				"error", err)
			return unable
		}
		if text := err.Error(); text != warned {
			warned = text
			message := "guard can't close a database to writers yet"
			if errors.Is(err, sqlitefile.ErrRevoked) {
				message = "guard cannot mark a database read-only: it locks all clients out until the node repairs the file"
			}
			w.g.log.Error(message, "database", j.Name, "error", err)
		}
		backoff.Sleep(ctx, retryEvery)
	}
	return fencedByNode
}

// await returns when the fence is back from what was begun ahead of time. An
// opening goes on; when ctx ends nobody queues any more.
func (j *job) await(ctx context.Context) {
	if lent := j.lent; lent != nil {
		select {
		case <-lent.done:
		case <-ctx.Done():
			lent.stop()
			<-lent.done
		}
	}
	j.here()
}

// putUp puts the fence up.
func (w *work) putUp(ctx context.Context, j *job) error {
	if j.held == 0 {
		if err := within(w.opening, func() error { return j.fence.Open(ctx) }); err != nil {
			return j.fence.Fence(ctx) // which also handles files that cannot be opened
		}
		if err := j.fence.Hold(ctx); err != nil {
			return err
		}
		j.held = bootTime()
	}
	j.closed, j.held = j.held, 0
	return within(w.marking, func() error { return j.fence.Fence(ctx) }) // which waits for nobody, held
}

// within does something while it has a token.
func within(tokens chan struct{}, do func() error) error {
	tokens <- struct{}{}
	defer func() { <-tokens }()
	return do()
}

// supervise drops the jobs that the node has done by itself, and kills a node
// that keeps a database from being fenced. It tells whether another life of the
// node has begun.
func (w *work) supervise() (superseded bool) {
	g, now := w.g, bootTime()
	g.page.setBeat(now)
	if g.node.dead() {
		return g.lifeNow() != g.life
	}
	current, err := g.page.read()
	if err != nil {
		return false // it was said already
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
		if now < w.began+superviseEvery || !w.hangs(now) || !g.node.holdsWriters(j.Path) {
			continue
		}
		g.log.Error("node hangs while it keeps a database from being closed to writers: it is killed",
			"database", j.Name, "pid", g.node.pid, "lease_ended", (now - w.v.deadline).Round(time.Millisecond))
		if err := g.node.kill(); err != nil {
			g.log.Error("kill node", "error", err)
		}
		return false
	}
	return false
}

// close closes the databases; whatever is open to writers from now on is made
// ready anew.
func (w *work) close() {
	for _, j := range w.jobs {
		if err := j.fence.Close(); err != nil {
			w.g.log.Warn("close database", "database", j.Name, "error", err)
		}
	}
}

// closed returns since when nobody has been able to write to any of them, and
// for how long the last one's writers were waited for.
func (w *work) closed() (at, waited time.Duration) {
	for _, j := range w.jobs {
		if j.closed > at {
			at, waited = j.closed, j.closed-j.wanted
		}
	}
	return at, waited
}

// hangs tells whether the node is not going to fence by itself.
func (w *work) hangs(now time.Duration) bool {
	return w.g.node.stopped() || now >= max(w.v.deadline, w.began)+w.v.patience()
}
