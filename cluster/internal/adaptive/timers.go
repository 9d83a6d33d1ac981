package adaptive

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/leaselevel"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// reachableWithin is how recently a voter must have responded to count as reachable during an election.
const reachableWithin = 2 * time.Second

// runTimers keeps this node's Raft timers at the cluster's level, until ctx is done. It lengthens them further if
// this node's round trips or failed elections call for that, because only a leader can raise the cluster's level.
func (c *Controller) runTimers(ctx context.Context) {
	var (
		elections leaselevel.Elections
		own       lease.Level
	)
	for applied := c.config.Timing; ctx.Err() == nil; {
		changed, leader, polled := c.member.Changed(), c.member.Raft.Changed(), c.polled.Next()
		c.allowForDisks()
		sample := c.sampleElections(own)
		timeouts := elections.Observe(clock.Now(), sample)
		c.timeouts.Store(int32(timeouts))
		slowest, _ := c.slowestLinks()
		own = max(timeouts, leaselevel.ForRoundTrip(slowest.RoundTrip))
		if newest, _ := c.member.State().Timing(); newest.Fixed {
			own = lease.LevelLAN // the heartbeats of a leader with longer timers would be too rare for a fixed voter
		}
		c.member.ExtendRaftTimers(own)
		if timing := c.member.Timing(); timing != applied {
			if timing.Raft > applied.Raft && own > timing.Level() {
				c.config.Logger.Info("lengthening this node's election timeout", "timeout", timing.Raft,
					"round_trip", slowest.RoundTrip, "elections_timed_out", timeouts == own)
			}
			applied = timing
			// The timing has changed, so the primary may soon request longer leases. A voter may grant a longer
			// lease only after saving its duration to disk, so that it can wait out the lease after a restart.
			// Call Limit for its side effect of starting that save now.
			c.config.Voter.Limit(timing.Lease)
			if err := c.member.RetimeRaft(); err != nil {
				c.config.Logger.Error("apply timing level", "timing", timing.Level(), "error", err)
			}
		}
		interval := pollInterval
		if sample.Term == 0 && sample.Reachable {
			interval = urgentPollInterval
		}
		select {
		case <-changed:
		case <-leader:
		case <-polled:
		case <-coalesce.After(interval):
		case <-ctx.Done():
		}
	}
}

// sampleElections describes the state of the elections. The argument is this node's minimum level.
func (c *Controller) sampleElections(own lease.Level) leaselevel.Sample {
	timing, voters := c.member.Timing(), c.member.Voters()
	s := leaselevel.Sample{Primary: c.member.State().Primary.Epoch, Level: max(own, timing.Level()), Timeout: timing.Raft}
	if c.member.Leader() != "" {
		s.Term = c.member.Raft.Status().Term
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	reachable := 1 // this node
	for _, id := range voters {
		if p := c.peers[id]; p.up && clock.Now()-p.responded < reachableWithin {
			reachable++
		}
	}
	s.Reachable = c.member.IsVoter(c.member.Self()) && majority.Of(len(voters)).Reached(reachable)
	return s
}
