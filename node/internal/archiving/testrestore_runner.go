package archiving

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

const (
	// step bounds how long one request is worked on.
	step = 5 * time.Second
	// silence is after how long without a request nobody wants to know any more.
	silence = time.Minute
)

// Request is which database to restore, and how.
type Request struct {
	Database string `json:"database"`
	Place    string `json:"place"` // the archive's URL
	Rate     int64  `json:"rate"`  // bytes to read a second, at most
}

// Answer is how it went. The zero value means that it is not done yet.
type Answer struct {
	Done    bool           `json:"done"`
	Result  restore.Result `json:"result"`
	Damaged bool           `json:"damaged,omitempty"` // what Error says is the archive's fault
	Error   string         `json:"error,omitempty"`
}

// Runner restores for others. It is safe for concurrent use. Close it.
type Runner struct {
	restore func(context.Context, Request) (restore.Result, error)
	damaged func(error) bool
	life    context.Context // ends with Close
	end     context.CancelFunc
	work    sync.WaitGroup

	mu  sync.Mutex
	now *run // guarded by mu; nil: nothing is under way, nor waits to be fetched
}

type run struct {
	Request
	quiet  *time.Timer // ends it
	done   chan struct{}
	answer Answer // valid once done is closed
}

// isOf tells whether it is what somebody asks for.
func (r *run) isOf(q Request) bool { return r.Database == q.Database && r.Place == q.Place }

// NewRunner returns a Runner that restores with a function; damaged tells whether an error of that is
// the archive's fault.
func NewRunner(restore func(context.Context, Request) (restore.Result, error), damaged func(error) bool) *Runner {
	r := &Runner{restore: restore, damaged: damaged}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Close ends what is under way, and waits for that.
func (r *Runner) Close() {
	r.end()
	r.work.Wait()
}

// Answer begins what is asked for, or takes part in it, and answers within a bounded time, done or not.
// Another database waits for its turn.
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

// join returns what is under way; it begins what is asked for if nothing is.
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

// drop makes room for the next one.
func (r *Runner) drop(old *run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old.quiet.Stop()
	if r.now == old {
		r.now = nil
	}
}

// damage is what another node has found in the archive.
type damage string

func (d damage) Error() string { return string(d) }

// Is makes it a [restore.ErrDamaged].
func (d damage) Is(target error) bool { return target == restore.ErrDamaged }

// outcome is the answer as the function returned it that restores.
func (a Answer) outcome() (restore.Result, error) {
	switch {
	case a.Damaged:
		return restore.Result{}, damage(a.Error)
	case a.Error != "":
		return restore.Result{}, errors.New(a.Error)
	}
	return a.Result, nil
}
