package once

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

const (
	// retryPatience is how long a deploying follower waits for the primary to start another attempt at a failed command. A tool
	// that repeats a deploy on all hosts at once may reach the primary a little later.
	retryPatience = 10 * time.Second
	// queryInterval is how often such a follower queries the primary.
	queryInterval = time.Second
)

// Primary describes the primary's application.
type Primary struct {
	Deploying bool // it is being restarted, and may be about to call "lsnode once"
	// Failed is the last attempt that has failed on that host. The cluster's state loses it if the previous release has the
	// same ID, and its command has run again. It is zero if there is none, or if the primary's version is older.
	Failed state.Task
}

// retryWatch ends the wait of a deploying follower for a command that has failed on the primary and is not being retried.
// The follower's application is down during that wait, and the deploy tool cannot undo the release.
type retryWatch struct {
	queried time.Time
	since   time.Time // from when the command has been failed and the primary idle, or zero
}

// step is polled while a request waits. It returns the reason why the request must fail, or "".
func (w *retryWatch) step(ctx context.Context, h Host, v view) (why string) {
	t, tried := v.state.Task(v.req.ID)
	if !v.awaitsPrimary() || !tried || v.state.TaskRuns(t) {
		w.since = time.Time{}
		return ""
	}
	if time.Since(w.queried) < queryInterval {
		return ""
	}
	w.queried = time.Now()
	primary, err := h.QueryPrimary(ctx)
	failed, found := failedAttempt(t, primary.Failed, v.req.Dir)
	switch {
	case err != nil, primary.Deploying, !found:
		w.since = time.Time{}
	case w.since.IsZero():
		w.since = time.Now()
	case time.Since(w.since) >= retryPatience:
		return fmt.Sprintf("%s, and the primary is not retrying it; fix the cause, and deploy on the primary, %s, first",
			describeFailure(failed), v.primary)
	}
	return ""
}

// awaitsPrimary reports whether the request belongs to a deploy on a follower that knows its primary.
func (v view) awaitsPrimary() bool { return v.deploying && v.primary != "" && v.primary != v.self }

// failedAttempt returns the unsuccessful attempt at the release in dir, given a task that is not running and the primary's
// last failure.
func failedAttempt(t, lastFailure state.Task, dir string) (_ state.Task, found bool) {
	if t.End != state.TaskDone {
		return t, true
	}
	return lastFailure, lastFailure.ID == t.ID && lastFailure.Dir == dir && t.Dir != dir
}
