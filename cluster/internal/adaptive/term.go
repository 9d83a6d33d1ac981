package adaptive

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/leaselevel"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// checkInterval is how often a primary checks its lease renewal delays to decide whether the lease should be
// longer or shorter.
const checkInterval = time.Second

// Term tracks the lease renewal delays of one primary during its term. Based on them, it changes the cluster's
// timing level, which sets the lease duration. It is safe for concurrent use.
type Term struct {
	c *Controller

	mu      sync.Mutex
	adapter *lease.Adapter // guarded by mu
}

// NewTerm returns a tracker that measures a primary's lease renewal delays from now on, in order to adapt the
// lease duration. Call NewTerm each time this node is about to become primary.
func (c *Controller) NewTerm() *Term {
	return &Term{c: c, adapter: lease.NewAdapter(clock.Now(), c.config.Quiet)}
}

// Observe records the delay of a lease renewal. It does no I/O.
func (t *Term) Observe(delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.adapter.Observe(clock.Now(), t.c.member.Timing().Level(), delay)
}

// Run lengthens or shortens the cluster's lease according to the renewal delays, until ctx is done.
func (t *Term) Run(ctx context.Context) {
	for interval := checkInterval; ; {
		select {
		case <-coalesce.After(interval):
		case <-ctx.Done():
			return
		}
		interval = checkInterval
		if from, wanted := t.wanted(); wanted != nil {
			if err := t.c.change(ctx, from, wanted); err != nil {
				t.c.config.Logger.Debug("adapt timing", "error", err)
				interval = retryInterval
			}
		}
	}
}

// wanted returns the current timing level (a lease duration preset), and proposes a change based on the recent
// lease renewal delays. The change is nil if none is needed or if an explicit --timing setting pins the level.
func (t *Term) wanted() (lease.Level, *state.TimingChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	level := t.c.member.Timing().Level()
	next, delay := t.adapter.Next(clock.Now(), level)
	switch newest, _ := t.c.member.State().Timing(); {
	case next == level || next < leaselevel.Floor || newest.Fixed || !t.c.config.Timing.Auto:
		return level, nil
	case next < level:
		return level, &state.TimingChange{Level: next, Cause: state.TimingQuiet,
			Reason: fmt.Sprintf("no slow renewal for %v", t.c.config.Quiet)}
	}
	return level, &state.TimingChange{Level: next, Cause: state.TimingSlow,
		Reason: fmt.Sprintf("renewals repeatedly used more than half the lease, with delays of up to %v",
			delay.Round(10*time.Millisecond))}
}
