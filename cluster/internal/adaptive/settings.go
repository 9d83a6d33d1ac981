package adaptive

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/leaselevel"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// A setting is a member's response to a poll. It describes the member's --timing flag, which controls the lease
// duration.
type setting struct {
	Auto   bool          `json:"auto"`
	Lease  time.Duration `json:"lease"`
	Uptime time.Duration `json:"uptime"` // the member's process uptime
	// Slowest is the member's longest round trip to a voter or to a host that is about to vote.
	Slowest link `json:"slowest,omitzero"`
	// Sync is the typical duration of the member's fsyncs.
	Sync time.Duration `json:"sync,omitempty"`
}

func (c *Controller) ownSetting() setting {
	slowest, _ := c.slowestLinks()
	return setting{Auto: c.config.Timing.Auto, Lease: c.config.Timing.Lease, Uptime: clock.Now() - c.started,
		Slowest: slowest, Sync: c.typicalSync()}
}

// settings returns the last known settings of the members that have responded after the given time, including this
// node. The result is complete if every member that counts has been polled, successfully or not.
func (c *Controller) settings(after time.Duration) (settings map[string]setting, complete bool) {
	settings, complete = map[string]setting{c.member.Self(): c.ownSetting()}, true
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.member.State().Nodes {
		p, polled := c.peers[id]
		if p.responded > after {
			settings[id] = p.setting
		}
		complete = complete && (polled || id == c.member.Self() || !c.counts(id))
	}
	return settings, complete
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
		case !known && !n.Nonvoter:
			unknown = fmt.Errorf("%w: node %s has not reported its timing; start it, or remove it with lsnode remove %s",
				member.ErrUnreachable, n.Name, n.Name)
		case !known:
		case own.Auto:
			anyAuto = true
		case !n.Nonvoter && (explicit.ID == "" || own.Lease < settings[explicit.ID].Lease):
			explicit = n
		}
	}
	level := lease.LevelOf(settings[explicit.ID].Lease)
	switch {
	case explicit.ID != "" && (!recorded && !anyAuto || newest.Fixed && newest.Level == level):
		return nil, nil
	case explicit.ID != "":
		return &state.TimingChange{Level: level, Fixed: true, Cause: state.TimingSetting,
			Reason: fmt.Sprintf("%s runs with --timing %s", explicit.Name, level)}, nil
	// Automatic changes of the lease duration are disabled, because a member ran with a fixed --timing value.
	// Keep them disabled until every voter has reported its settings. A voter that has not reported may still use
	// that value.
	case newest.Fixed && unknown != nil:
		return nil, unknown
	case newest.Fixed:
		return &state.TimingChange{Level: max(newest.Level, leaselevel.Floor), Cause: state.TimingSetting,
			Reason: "all voters run with --timing auto"}, nil
	case recorded && newest.Level < leaselevel.Floor && wanted == nil: // recorded by a version without the floor
		return &state.TimingChange{Level: leaselevel.Floor, Cause: state.TimingSetting,
			Reason: fmt.Sprintf("--timing auto uses at least %s", leaselevel.Floor)}, nil
	}
	return wanted, nil
}

// retryInterval is the pause after a change of level has failed.
const retryInterval = 2 * time.Second

// lead adapts the level to the results of the polls while this node is the Raft leader, until ctx is done. It does
// not wait for this node to be primary, because the lease may be too short for any node to obtain.
func (c *Controller) lead(ctx context.Context) {
	for ctx.Err() == nil {
		leader, polled := c.member.Raft.Changed(), c.polled.Next()
		var retry <-chan time.Time
		if c.member.Raft.IsLeader() {
			if err := c.change(ctx, c.level(), nil); err != nil {
				c.config.Logger.Debug("adapt timing", "error", err)
				polled, retry = nil, coalesce.After(retryInterval)
			}
		}
		select {
		case <-leader:
		case <-polled:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// needed returns a change to the lowest level that suits the round trips and this node's failed elections.
func (c *Controller) needed() *state.TimingChange {
	_, slowest := c.slowestLinks()
	level := leaselevel.ForRoundTrip(slowest.RoundTrip)
	if timeouts := lease.Level(c.timeouts.Load()); timeouts > level {
		reason := "elections timed out although a majority was reachable"
		if allowance, disk := c.slowestDisk(); allowance > 0 {
			reason += "; " + disk
		}
		return &state.TimingChange{Level: timeouts, Cause: state.TimingStall, Reason: reason}
	}
	return &state.TimingChange{Level: level, Cause: state.TimingSlow, Reason: fmt.Sprintf("the round trip between %s and %s is %v",
		slowest.From, slowest.To, slowest.RoundTrip.Round(10*time.Millisecond))}
}

// planLocked returns the change that is due now, or nil. It drops the caller's proposal if the level is no longer
// from, or if the proposal would lower a level that was needed recently.
func (c *Controller) planLocked(from lease.Level, wanted *state.TimingChange) (*state.TimingChange, error) {
	was, needed := c.level(), c.needed()
	if needed.Level >= was {
		c.neededAt = clock.Now()
	}
	if was != from || wanted != nil && wanted.Level < was && clock.Now()-c.neededAt < c.config.Quiet {
		wanted = nil
	}
	if needed.Level > was && c.config.Timing.Auto && (wanted == nil || wanted.Level < needed.Level) {
		wanted = needed
	}
	settings, complete := c.settings(0)
	if !complete {
		return nil, nil
	}
	change, err := decide(c.member.State(), settings, wanted)
	if err != nil && wanted != nil {
		c.warnLocked(wanted, err)
	}
	return change, err
}

func (c *Controller) warnLocked(wanted *state.TimingChange, err error) {
	if err.Error() != c.lastWarning {
		c.lastWarning = err.Error()
		c.config.Logger.Warn("cannot change the timing level", "wanted", wanted.Level, "reason", wanted.Reason, "error", err)
	}
}

// change runs on the Raft leader, and commits a change of the timing level if one is due. The caller can propose a
// change in the wanted argument, and passes the level that it last saw in the from argument.
func (c *Controller) change(ctx context.Context, from lease.Level, wanted *state.TimingChange) error {
	c.changeMu.Lock()
	defer c.changeMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, c.member.Patience())
	defer cancel()
	change, err := c.planLocked(from, wanted)
	if change == nil {
		return err
	}
	// A new leader's state may lack members or changes, so decide again once it is up to date.
	if err := c.member.Raft.Barrier(ctx); err != nil {
		return err
	}
	if change, err = c.planLocked(from, wanted); change == nil {
		return err
	}
	newest, _ := c.member.State().Timing()
	change.Seq, change.Was, change.At = newest.Seq+1, c.level(), state.Wall(time.Now())
	if _, err := c.member.Apply(ctx, state.Command{SetTiming: change}); err != nil {
		return fmt.Errorf("set timing level %s: %w", change.Level, err)
	}
	c.lastWarning = ""
	c.config.Logger.Info("timing level changed", "timing", change.Level, "was", change.Was, "reason", change.Reason)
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
