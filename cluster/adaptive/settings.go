package adaptive

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
)

// A setting describes a member's --timing flag, which controls the lease duration. The leader polls the members
// for their settings by RPC. Settings are not stored in the members' Raft entries, because a leader that runs
// an older lsnode would drop them.
type setting struct {
	Auto   bool          `json:"auto"`
	Lease  time.Duration `json:"lease"`
	Uptime time.Duration `json:"uptime"` // the member's process uptime; zero if it did not respond to the last poll
	older  bool          // the member runs a version without adaptive timing
}

func (c *Controller) ownSetting() setting {
	return setting{Auto: c.config.Timing.Auto, Lease: c.config.Timing.Lease, Uptime: clock.Now() - c.started}
}

// pollLocked asks all members for their timing settings. A member that does not respond keeps its last known
// setting.
func (c *Controller) pollLocked(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, c.member.Timing().Lease+time.Second)
	defer cancel()
	members := c.member.State().Members()
	answers, errs := make([]setting, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i, n := range members {
		if n.ID == c.member.Self() {
			answers[i] = c.ownSetting()
			continue
		}
		wg.Go(func() { errs[i] = c.member.Call(ctx, n.ID, methodSetting, member.Empty{}, &answers[i]) })
	}
	wg.Wait()
	last := maps.Clone(c.settings)
	clear(c.settings)
	for i, n := range members {
		switch old, known := last[n.ID]; {
		case errs[i] == nil:
			c.settings[n.ID] = answers[i]
		case rpc.Code(errs[i]) == rpc.CodeUnknownMethod:
			c.settings[n.ID] = setting{older: true}
		case known:
			old.Uptime = 0
			c.settings[n.ID] = old
		}
	}
}

// The decide function returns how the cluster's lease duration should change, or nil for no change. The wanted
// argument is the caller's proposal, and may be nil. An error explains why no change is possible now.
//
// A member can fix the duration with --timing, which overrides the proposal. Members that are configured not to
// vote cannot do so. If several members fix the duration, the shortest wins, because a voter never grants more
// than its own --timing allows.
func decide(s *state.State, settings map[string]setting, wanted *state.TimingChange) (*state.TimingChange, error) {
	var (
		newest, recorded = s.Timing()
		// The variable explicit holds the member whose fixed --timing value decides the lease duration. The
		// shortest value wins. Members that are configured not to vote are ignored.
		explicit state.Node
		unknown  error
		anyAuto  bool
	)
	for _, n := range s.Members() {
		switch own, known := settings[n.ID]; {
		case !known:
			unknown = fmt.Errorf("%w: node %s has not reported its timing; start it, or remove it with lsnode remove %s",
				member.ErrUnreachable, n.Name, n.Name)
		case own.older:
			return nil, fmt.Errorf("%w: node %s runs an older lsnode without timing levels; upgrade it",
				member.ErrInvalid, n.Name)
		case own.Auto:
			anyAuto = true
		case !n.Nonvoter && (explicit.ID == "" || own.Lease < settings[explicit.ID].Lease):
			explicit = n
		}
	}
	level := lease.LevelOf(settings[explicit.ID].Lease)
	switch {
	// Old versions of lsnode exit on reading a Raft entry that changes the lease duration. Postpone the first
	// such entry until every member has reported its settings, and so is known to be new enough. Once such an
	// entry exists, old versions can no longer join.
	case unknown != nil && !recorded:
		return nil, unknown
	case explicit.ID != "" && (!recorded && !anyAuto || newest.Fixed && newest.Level == level):
		return nil, nil
	case explicit.ID != "":
		return &state.TimingChange{Level: level, Fixed: true, Cause: state.TimingSetting,
			Reason: fmt.Sprintf("%s runs with --timing %s", explicit.Name, level)}, nil
	// Automatic changes of the lease duration are disabled, because a member ran with a fixed --timing value.
	// Keep them disabled until every member has reported its settings. A member that has not reported may still
	// use that value.
	case newest.Fixed && unknown != nil:
		return nil, unknown
	case newest.Fixed:
		return &state.TimingChange{Level: newest.Level, Cause: state.TimingSetting,
			Reason: "all voters run with --timing auto"}, nil
	}
	return wanted, nil
}

// changeLocked asks [decide] whether to change the timing level, a preset of lease and Raft timeouts, and
// commits any change.
//
// The caller can propose a change in the wanted argument, and passes the level that it last saw in the from
// argument. If that level is no longer current, the proposal is dropped.
func (c *Controller) changeLocked(ctx context.Context, from lease.Level, wanted *state.TimingChange) error {
	s := c.member.State()
	was := c.level()
	if was != from {
		wanted = nil
	}
	change, err := decide(s, c.settings, wanted)
	if err != nil && wanted != nil && err.Error() != c.lastWarning {
		c.lastWarning = err.Error()
		c.config.Logger.Warn("cannot change the timing level", "wanted", wanted.Level, "reason", wanted.Reason, "error", err)
	}
	if change == nil {
		return err
	}
	newest, _ := s.Timing()
	change.Seq, change.Was, change.At = newest.Seq+1, was, state.Wall(time.Now())
	if _, err := c.member.Apply(ctx, state.Command{SetTiming: change}); err != nil {
		return fmt.Errorf("set timing level %s: %w", change.Level, err)
	}
	c.lastWarning = ""
	c.config.Logger.Info("timing level changed", "timing", change.Level, "was", was, "reason", change.Reason)
	return nil
}

// level returns the timing preset that the cluster currently uses: lan, medium or wan. This node's own preset
// can differ if it runs with a fixed --timing value.
func (c *Controller) level() lease.Level {
	if newest, ok := c.member.State().Timing(); ok {
		return newest.Level
	}
	return c.member.Timing().Level()
}
