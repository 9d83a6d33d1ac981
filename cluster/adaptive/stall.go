package adaptive

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/retry"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
)

// stall reports that a primary lost its role while a lease renewal was late. It exists only in that node's
// memory, so a crash does not raise the timing level.
type stall struct {
	Name  string        `json:"name"`  // the node's name
	Level lease.Level   `json:"level"` // the timing level while the renewal was late
	Delay time.Duration `json:"delay"` // how late the renewal was when the term ended
	Age   time.Duration `json:"age"`   // time since the stall began, when the report was sent
	began time.Duration
}

// Deposed records that this node lost the primary role while a lease renewal was late by delay. The report is
// queued and sent to the Raft leader as soon as there is one. Deposed does nothing if this node's timing is
// not automatic or is at the highest level, or if an earlier report is still queued.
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

// report sends a stall to the leader, retrying until the leader accepts or rejects it. It gives up after
// Config.Quiet or one minute, whichever is longer.
func (c *Controller) report(ctx context.Context, s stall) {
	ctx, cancel := context.WithTimeout(ctx, max(c.config.Quiet, time.Minute))
	defer cancel()
	for p := new(retry.Backoff); ctx.Err() == nil; {
		changed := c.member.Raft.Changed()
		s.Age = clock.Now() - s.began
		_, err := member.Attempt(ctx, c.member, methodStalled, s, c.raiseAfter)
		// Stop on success or a permanent error. An unknown method is permanent here: the leader is too old for
		// timing levels.
		if !member.Retryable(err) || rpc.Code(err) == rpc.CodeUnknownMethod {
			c.config.Logger.Debug("reported a stall to the leader", "delay", s.Delay, "error", err)
			return
		}
		p.Wait(ctx, changed)
	}
}

// raiseAfter runs on the leader when a former primary reports late lease renewals. It raises the timing
// level, unless the level is already high enough or fewer than a quorum of the voters ran throughout the
// delay. A repeated report changes nothing, because the new level is derived from the level in the report.
func (c *Controller) raiseAfter(ctx context.Context, s stall) (member.Empty, error) {
	if err := c.member.Raft.Barrier(ctx); err != nil { // a new leader's state may lag behind
		return member.Empty{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	from, next := c.level(), lease.AfterStall(s.Level, s.Delay)
	if next <= from {
		return member.Empty{}, nil
	}
	if c.pollLocked(ctx); !quorumSurvived(c.member.Voters(), c.settings, s.Age) {
		return member.Empty{}, nil
	}
	return member.Empty{}, c.changeLocked(ctx, from, &state.TimingChange{Level: next, Cause: state.TimingStall,
		Reason: fmt.Sprintf("%s lost the primary role after a delay of %v and returned without a restart", s.Name,
			s.Delay.Round(10*time.Millisecond))})
}

// quorumSurvived reports whether a quorum of the voters has been running for at least age. If not, the
// primary was deposed because the other nodes were down, and a longer lease would not have helped.
func quorumSurvived(voters []string, settings map[string]setting, age time.Duration) bool {
	running := 0
	for _, id := range voters {
		if own := settings[id]; archivevoter.Is(id) || own.older || own.Uptime > age {
			running++
		}
	}
	return running > len(voters)/2
}
