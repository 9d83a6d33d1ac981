package archiving

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

const (
	// testRestoreRequestTimeout limits how long one request waits for the restore to finish.
	step = 5 * time.Second
	// testRestoreIdleTimeout is how long a restore or its result is kept without being polled.
	silence = time.Minute
)

// TestRestoreRequest specifies a test restore.
type Request struct {
	Database string `json:"database"`
	Place    string `json:"place"` // URL of the destination
	Rate     int64  `json:"rate"`  // read limit in bytes per second
}

// TestRestoreResponse is the outcome of a test restore. The zero value means that it is not done yet.
type Answer struct {
	Done    bool           `json:"done"`
	Result  restore.Result `json:"result"`
	Damaged bool           `json:"damaged,omitempty"` // Error describes damage to the archive
	Error   string         `json:"error,omitempty"`
}

// TestRestoreRunner runs test restores for other nodes, one at a time. It is safe for concurrent use and
// must be closed.
type Runner struct {
	restore func(context.Context, Request) (restore.Result, error)
	damaged func(error) bool
	life    context.Context // canceled by Close
	end     context.CancelFunc
	work    sync.WaitGroup

	mu  sync.Mutex
	now *run // running restore or uncollected result, or nil; guarded by mu
}

type run struct {
	Request
	quiet  *time.Timer // cancels the job when polling stops
	done   chan struct{}
	answer Answer // valid once done is closed
}

// matches reports whether q requests this job's database and destination.
func (r *run) isOf(q Request) bool { return r.Database == q.Database && r.Place == q.Place }

// NewTestRestoreRunner returns a runner that calls restore for each test restore. damaged reports whether
// an error from restore shows that the archive is damaged.
func NewRunner(restore func(context.Context, Request) (restore.Result, error), damaged func(error) bool) *Runner {
	r := &Runner{restore: restore, damaged: damaged}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Close cancels the running restore and waits for it to stop.
func (r *Runner) Close() {
	r.end()
	r.work.Wait()
}

// Poll starts the requested restore or joins it, and waits up to testRestoreRequestTimeout for the result.
// It returns the zero response if the restore is not done or if a different job occupies the runner.
func (r *Runner) Answer(ctx context.Context, q Request) Answer {
	ctx, cancel := context.WithTimeout(ctx, step)
	defer cancel()
	mine := r.join(q)
	select {
	case <-mine.done:
	case <-ctx.Done():
		return Answer{}
	}
	if !mine.isOf(q) {
		return Answer{}
	}
	r.drop(mine)
	return mine.answer
}

// startOrJoin returns the current job. If there is none, it starts one for q.
func (r *Runner) join(q Request) *run {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.now != nil {
		if r.now.isOf(q) {
			r.now.quiet.Reset(silence)
		}
		return r.now
	}
	ctx, cancel := context.WithCancel(r.life)
	mine := &run{Request: q, done: make(chan struct{})}
	mine.quiet = time.AfterFunc(silence, func() {
		cancel()
		r.drop(mine)
	})
	r.now = mine
	r.work.Go(func() {
		defer close(mine.done)
		defer cancel()
		result, err := r.restore(ctx, q)
		mine.answer = Answer{Done: true, Result: result}
		if err != nil {
			mine.answer = Answer{Done: true, Damaged: r.damaged(err), Error: err.Error()}
		}
	})
	return mine
}

// release frees the runner for the next job, if old is still the current one.
func (r *Runner) drop(old *run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old.quiet.Stop()
	if r.now == old {
		r.now = nil
	}
}

// remoteDamageError describes damage that another node found in the archive.
type damage string

func (d damage) Error() string { return string(d) }

// Is reports whether target is [restore.ErrDamaged].
func (d damage) Is(target error) bool { return target == restore.ErrDamaged }

// outcome converts the response back to the return values of the restore function.
func (a Answer) outcome() (restore.Result, error) {
	switch {
	case a.Damaged:
		return restore.Result{}, damage(a.Error)
	case a.Error != "":
		return restore.Result{}, errors.New(a.Error)
	}
	return a.Result, nil
}
