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

// A stall is a report that a primary lost its role while a lease renewal was late. The Raft leader may respond
// by lengthening the lease. The report is kept only in memory, so a primary that crashed sends none. A longer
// lease would not have helped that primary.
type stall struct {
	Name  string        `json:"name"`  // the node's name
	Level lease.Level   `json:"level"` // the lease duration preset in force when the primary lost its role
	Delay time.Duration `json:"delay"` // how late the lease renewal was when the primary lost its role
	// Age is how long before the sending of this report the lease renewal became late.
	Age   time.Duration `json:"age"`
	began time.Duration
}

// Deposed queues a report for the Raft leader, saying that this node lost the primary role while a lease
// renewal was late by the given delay. The leader may then lengthen the lease. Nothing is queued if this node's
// timing is fixed, if the lease is already at its maximum, or if an earlier report is still queued.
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
	for p := new(retry.Backoff); ctx.Err() == nil; {
		changed := c.member.Raft.Changed()
		s.Age = clock.Now() - s.began
		_, err := member.Attempt(ctx, c.member, methodStalled, s, c.raiseAfter)
		// Stop on success or a permanent error. An unknown RPC method is permanent here: the leader runs a
		// version without adaptive timing.
		if !member.Retryable(err) || rpc.Code(err) == rpc.CodeUnknownMethod {
			c.config.Logger.Debug("reported a stall to the leader", "delay", s.Delay, "error", err)
			return
		}
		p.Wait(ctx, changed)
	}
}

// raiseAfter lengthens the cluster's lease after a primary lost its role because a lease renewal was late. It
// runs on the Raft leader, which receives the former primary's report. It does nothing if the lease is already
// long enough, so a repeated report is harmless. It also does nothing if too many voters were down for a
// quorum, because a longer lease would not have helped.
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

// quorumSurvived reports whether a quorum of the voters has been up for longer than the given duration. The
// caller passes the time since a primary's lease renewals became late, to tell a slow network from voters that
// were down. The archive and nodes of older versions report no uptime, and count as up.
func quorumSurvived(voters []string, settings map[string]setting, age time.Duration) bool {
	running := 0
	for _, id := range voters {
		if own := settings[id]; archivevoter.Is(id) || own.older || own.Uptime > age {
			running++
		}
	}
	return running > len(voters)/2
}
