package adaptive

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// A stall is a former primary's report that it lost its role while waiting for a late lease renewal. The Raft
// leader may respond by lengthening the lease.
//
// Reports are kept only in memory, so a crash discards them. That is intended: a longer lease would not have
// helped a primary that crashed.
type stall struct {
	Name string `json:"name"` // the node's name
	// Level is the timing level, a lease duration preset, that was in force when the primary lost its role.
	Level lease.Level   `json:"level"`
	Delay time.Duration `json:"delay"` // how late the lease renewal was when the primary lost its role
	// Age is the time from the start of the delay until this report was sent.
	Age   time.Duration `json:"age"`
	began time.Duration
}

// Call Deposed when a late lease renewal has cost this node the primary role. It queues a report that asks the
// Raft leader to consider a longer lease. It does nothing in these cases:
//   - This node has a fixed --timing value.
//   - The lease already has the longest possible duration.
//   - A report is already queued.
func (c *Controller) Deposed(delay time.Duration) {
	level := c.member.Timing().Level()
	if !c.config.Timing.Auto || level == lease.LevelWAN {
		return
	}
	select {
	case c.stalls <- stall{Name: c.member.Name(), Level: level, Delay: delay, began: clock.Now() - delay}:
	default: // drop this report, because an earlier one is still queued
	}
}

func (c *Controller) reportStalls(ctx context.Context) {
	for {
		select {
		case s := <-c.stalls:
			c.report(ctx, s)
		case <-ctx.Done():
			return
		}
	}
}

// report tells the Raft leader that this node lost the primary role while lease renewals were late. It retries
// until the leader accepts or rejects the report. It gives up after Config.Quiet or one minute, whichever is
// longer.
func (c *Controller) report(ctx context.Context, s stall) {
	ctx, cancel := context.WithTimeout(ctx, max(c.config.Quiet, time.Minute))
	defer cancel()
	for p := (backoff.Backoff{Max: time.Second}); ctx.Err() == nil; {
		changed := c.member.Raft.Changed()
		s.Age = clock.Now() - s.began
		_, err := member.Attempt(ctx, c.member, methodStalled, s, c.raiseAfter)
		if !member.Retryable(err) {
			c.config.Logger.Debug("reported a stall to the leader", "delay", s.Delay, "error", err)
			return
		}
		p.WaitOr(ctx, changed)
	}
}

// raiseAfter runs on the Raft leader when a former primary reports losing its role to a late lease renewal. It
// proposes a longer lease, unless the lease is already long enough. A repeated report is harmless.
//
// A quorum of voters must have been running since the delay began. Otherwise an outage explains the delay, and
// the report is ignored.
func (c *Controller) raiseAfter(ctx context.Context, s stall) (member.Empty, error) {
	if err := c.member.Raft.Barrier(ctx); err != nil { // a new leader's state may lag behind
		return member.Empty{}, err
	}
	from, next := c.level(), lease.AfterStall(s.Level, s.Delay)
	if next <= from || !c.awaitSurvivors(ctx, s.Age) {
		return member.Empty{}, nil
	}
	return member.Empty{}, c.change(ctx, from, &state.TimingChange{Level: next, Cause: state.TimingStall,
		Reason: fmt.Sprintf("%s lost the primary role after a delay of %v and returned without a restart", s.Name,
			s.Delay.Round(10*time.Millisecond))})
}

// awaitSurvivors polls the members, and reports whether a quorum has been running for longer than age. It returns as
// soon as such a quorum has responded.
func (c *Controller) awaitSurvivors(ctx context.Context, age time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	asked := clock.Now()
	c.pollNow.Notify()
	for {
		polled := c.polled.Next()
		if settings, complete := c.settings(asked); complete && quorumSurvived(c.member.Voters(), settings, age) {
			return true
		}
		select {
		case <-polled:
		case <-ctx.Done():
			return false
		}
	}
}

// quorumSurvived reports whether a quorum of the voters kept running throughout a delayed lease renewal. The
// age argument is the time since the delay began. If no quorum did, the likely cause is an outage rather than a
// slow network.
//
// The archive voter reports no uptime, and counts as running.
func quorumSurvived(voters []string, settings map[string]setting, age time.Duration) bool {
	running := 0
	for _, id := range voters {
		if own := settings[id]; archivevoter.Is(id) || own.Uptime > age {
			running++
		}
	}
	return majority.Of(len(voters)).Reached(running)
}
