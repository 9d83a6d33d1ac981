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

// setting is a member's configured timing. The leader requests it by RPC. It is not part of the replicated
// state, because a leader of an older version would discard the unknown field.
type setting struct {
	Auto   bool          `json:"auto"`
	Lease  time.Duration `json:"lease"`
	Uptime time.Duration `json:"uptime"` // the member's process uptime; zero if it did not respond to the last poll
	older  bool          // the member runs a version without timing levels
}

func (c *Controller) ownSetting() setting {
	return setting{Auto: c.config.Timing.Auto, Lease: c.config.Timing.Lease, Uptime: clock.Now() - c.started}
}

// pollLocked asks all members for their settings. One that does not respond keeps its last known setting.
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

// decide returns the change of timing level to commit, or nil if there is none. The wanted argument is the
// change that the observed delays call for, if any. The error says why a change is not possible now.
//
// An explicit --timing setting takes precedence over wanted. The shortest explicit lease among the potential
// voters fixes the level, because every voter can grant that lease.
func decide(s *state.State, settings map[string]setting, wanted *state.TimingChange) (*state.TimingChange, error) {
	var (
		newest, recorded = s.Timing()
		explicit         state.Node // the potential voter with the shortest explicit lease
		unknown          error
		anyAuto          bool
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
	// A member that has never responded may run an old binary without timing levels, so change nothing. Once
	// the state records a change of level, all members are known to support levels.
	case unknown != nil && !recorded:
		return nil, unknown
	case explicit.ID != "" && (!recorded && !anyAuto || newest.Fixed && newest.Level == level):
		return nil, nil
	case explicit.ID != "":
		return &state.TimingChange{Level: level, Fixed: true, Cause: state.TimingSetting,
			Reason: fmt.Sprintf("%s runs with --timing %s", explicit.Name, level)}, nil
	// A member's --timing setting has fixed the level, and it may be the member that has not responded. Keep
	// the level until that member responds.
	case newest.Fixed && unknown != nil:
		return nil, unknown
	case newest.Fixed:
		return &state.TimingChange{Level: newest.Level, Cause: state.TimingSetting,
			Reason: "all voters run with --timing auto"}, nil
	}
	return wanted, nil
}

// changeLocked commits the change of timing level that [decide] returns, if any. The wanted change was
// chosen while the cluster was at the level named from, and is ignored if the level has changed since.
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

// level returns the cluster's timing level. This node's own level can differ if its timing is set
// explicitly.
func (c *Controller) level() lease.Level {
	if newest, ok := c.member.State().Timing(); ok {
		return newest.Level
	}
	return c.member.Timing().Level()
}
