package archiving

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

const (
	// testRestoreRequestTimeout limits how long one request waits for the restore to finish.
	testRestoreRequestTimeout = 5 * time.Second
	// testRestoreIdleTimeout is how long a test restore keeps running, or its result is retained, without
	// being polled.
	testRestoreIdleTimeout = time.Minute
)

// TestRestoreRequest specifies a test restore.
type TestRestoreRequest struct {
	Database    string `json:"database"`
	Destination string `json:"place"` // URL of the destination
	Rate        int64  `json:"rate"`  // read limit in bytes per second
}

// TestRestoreResponse is the outcome of a test restore. The zero value means that it is not done yet.
type TestRestoreResponse struct {
	Done    bool           `json:"done"`
	Result  restore.Result `json:"result"`
	Damaged bool           `json:"damaged,omitempty"` // If set, the Error field describes damage to the archive.
	Error   string         `json:"error,omitempty"`
	// Cold is set if Error describes an object in cold storage.
	Cold bool `json:"cold,omitempty"`
}

// TestRestoreRunner runs test restores for other nodes, one at a time. It is safe for concurrent use and
// must be closed.
type TestRestoreRunner struct {
	restore func(context.Context, TestRestoreRequest) (restore.Result, error)
	damaged func(error) bool
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	work    sync.WaitGroup

	mu      sync.Mutex
	current *testRestoreJob // running restore or uncollected result, or nil; guarded by mu
}

type testRestoreJob struct {
	TestRestoreRequest
	idleTimer *time.Timer // cancels the job when polling stops
	done      chan struct{}
	response  TestRestoreResponse // valid once done is closed
}

// matches reports whether q requests this job's database and destination.
func (r *testRestoreJob) matches(q TestRestoreRequest) bool {
	return r.Database == q.Database && r.Destination == q.Destination
}

// NewTestRestoreRunner returns a runner that calls the first function to perform each test restore. The second
// function reports whether an error from the first shows that the archive is damaged.
func NewTestRestoreRunner(restore func(context.Context, TestRestoreRequest) (restore.Result, error), damaged func(error) bool) *TestRestoreRunner {
	r := &TestRestoreRunner{restore: restore, damaged: damaged}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close cancels the running restore and waits for it to stop.
func (r *TestRestoreRunner) Close() {
	r.cancel()
	r.work.Wait()
}

// Poll runs a test restore in the background, to check that a database can be restored from the archive. The
// caller repeats the call until the response is marked done.
//
// Only one restore runs at a time, and each call waits at most testRestoreRequestTimeout.
func (r *TestRestoreRunner) Poll(ctx context.Context, q TestRestoreRequest) TestRestoreResponse {
	ctx, cancel := context.WithTimeout(ctx, testRestoreRequestTimeout)
	defer cancel()
	job := r.startOrJoin(q)
	select {
	case <-job.done:
	case <-ctx.Done():
		return TestRestoreResponse{}
	}
	if !job.matches(q) {
		return TestRestoreResponse{}
	}
	r.release(job)
	return job.response
}

// startOrJoin starts a background restore for the request, unless a restore is already under way. It returns
// the current restore, which may belong to another request.
//
// The primary polls for the result by repeating its request. If the polling stops for testRestoreIdleTimeout,
// the restore is canceled.
func (r *TestRestoreRunner) startOrJoin(q TestRestoreRequest) *testRestoreJob {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current != nil {
		if r.current.matches(q) {
			r.current.idleTimer.Reset(testRestoreIdleTimeout)
		}
		return r.current
	}
	ctx, cancel := context.WithCancel(r.ctx)
	job := &testRestoreJob{TestRestoreRequest: q, done: make(chan struct{})}
	job.idleTimer = time.AfterFunc(testRestoreIdleTimeout, func() {
		cancel()
		r.release(job)
	})
	r.current = job
	r.work.Go(func() {
		defer close(job.done)
		defer cancel()
		result, err := r.restore(ctx, q)
		job.response = TestRestoreResponse{Done: true, Result: result}
		if err != nil {
			job.response = TestRestoreResponse{Done: true, Damaged: r.damaged(err), Error: err.Error(),
				Cold: errors.Is(err, store.ErrOffline)}
		}
	})
	return job
}

// release removes a finished or abandoned job from the runner, so that the next job can start. It can be called
// twice for the same job, and never removes a newer one.
func (r *TestRestoreRunner) release(old *testRestoreJob) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old.idleTimer.Stop()
	if r.current == old {
		r.current = nil
	}
}

// remoteError describes a fault that another node found in the archive.
type remoteError struct {
	text string
	kind error
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.kind }

// outcome converts the response back to the return values of the restore function.
func (a TestRestoreResponse) outcome() (restore.Result, error) {
	switch {
	case a.Damaged:
		return restore.Result{}, remoteError{a.Error, restore.ErrDamaged}
	case a.Cold:
		return restore.Result{}, remoteError{a.Error, store.ErrOffline}
	case a.Error != "":
		return restore.Result{}, errors.New(a.Error)
	}
	return a.Result, nil
}
