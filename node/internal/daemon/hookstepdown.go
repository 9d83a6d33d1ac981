package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/autohandover"
)

const (
	// stepDownTimeout limits an attempt to hand the primary role to another node after the promote hook has failed.
	stepDownTimeout = 30 * time.Second
	// stepDownCooldown is the minimum time between two step-downs caused by a failed promote hook. Without it,
	// a hook that fails on every node would pass the primary role around forever.
	stepDownCooldown = 10 * time.Minute
)

// stepDownOnHookFailure tries to hand the primary role to another node when the promote hook fails, unless
// it has done so within stepDownCooldown. It runs until ctx is done.
func (q *hookQueue) stepDownOnHookFailure(ctx context.Context) {
	var lastStepDown time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.promoteFailed:
		}
		if !q.awaitHookGate(ctx) {
			continue
		}
		if since := time.Since(lastStepDown); since < stepDownCooldown {
			q.log.Error("the promote hook failed, "+
				"but this node stays primary because it recently handed over for the same reason",
				"before", since.Round(time.Second))
			continue
		}
		switchCtx, cancel := context.WithTimeout(ctx, stepDownTimeout)
		err := q.others.SwitchToVoter(switchCtx, "")
		cancel()
		if err != nil {
			q.log.Error("the promote hook failed, but this node stays primary because no other node can take over", "error", err)
		} else {
			lastStepDown = time.Now()
			q.log.Warn("handed the primary role over because the promote hook failed")
		}
	}
}

// awaitHookGate reports whether the promote hook's failure still stands, and may end the current term. It blocks while
// failover is paused, because the hook runs only once in a term, so no later failure would trigger the handover.
func (q *hookQueue) awaitHookGate(ctx context.Context) bool {
	epoch := q.gateFacts().Epoch
	pauseOrTermEnded := func(s *state.State) bool { return s.Paused == nil || s.Primary.Epoch != epoch }
	for q.app.CheckHook() != nil {
		switch err := autohandover.FailedHook.Check(q.gateFacts(), epoch); {
		case err == nil:
			return true
		case errors.Is(err, autohandover.ErrDeposed):
			return false
		case !errors.Is(err, autohandover.ErrPaused):
			q.log.Error("the promote hook failed, but this node stays primary", "reason", err)
			return false
		}
		q.log.Error("the promote hook failed, but this node stays primary because failover is paused; " +
			"it tries to hand over after lsnode resume, unless you first run lsnode accept here")
		if q.cluster.Await(ctx, pauseOrTermEnded) != nil || q.cluster.State().Primary.Epoch != epoch {
			return false
		}
	}
	return false
}
