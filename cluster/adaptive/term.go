package adaptive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/state"
)

const (
	// checkInterval is how often a primary checks its lease renewal delays to decide whether the lease should
	// be longer or shorter.
	checkInterval = time.Second
	// pollInterval is how often a primary routinely asks the members for their timing settings, which can
	// change when a member restarts.
	pollInterval = 15 * time.Second
)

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

// Run lengthens or shortens the cluster's lease as needed, until ctx is done. It bases each change on the lease
// renewal delays and on the members' --timing settings.
func (t *Term) Run(ctx context.Context) {
	var (
		polled   []string // member IDs at the time of the last poll for timing settings
		nextPoll time.Duration
		refused  bool // the last attempt to change the lease duration had no effect
	)
	for {
		select {
		case <-aligned.After(checkInterval):
		case <-ctx.Done():
			return
		}
		members := slices.Sorted(maps.Keys(t.c.member.State().Nodes))
		from, wanted := t.wanted()
		if clock.Now() < nextPoll && slices.Equal(members, polled) && (wanted == nil || refused) {
			continue
		}
		t.c.mu.Lock()
		t.c.pollLocked(ctx)
		err := t.c.changeLocked(ctx, from, wanted)
		t.c.mu.Unlock()
		if err != nil {
			t.c.config.Logger.Debug("adapt timing", "error", err)
		}
		polled, nextPoll, refused = members, clock.Now()+pollInterval, wanted != nil && t.c.level() == from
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
	case next == level || newest.Fixed || !t.c.config.Timing.Auto:
		return level, nil
	case next < level:
		return level, &state.TimingChange{Level: next, Cause: state.TimingQuiet,
			Reason: fmt.Sprintf("no slow renewal for %v", t.c.config.Quiet)}
	}
	return level, &state.TimingChange{Level: next, Cause: state.TimingSlow,
		Reason: fmt.Sprintf("renewals repeatedly used more than half the lease, with delays of up to %v",
			delay.Round(10*time.Millisecond))}
}
