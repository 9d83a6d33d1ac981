package adaptive

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/leaselevel"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	pollInterval        = 5 * time.Second        // between two voters
	replicaPollInterval = 15 * time.Second       // between the leader and a read replica
	urgentPollInterval  = 200 * time.Millisecond // while there is no leader
	pollTimeout         = 4 * time.Second
	// A round trip is the fastest of several consecutive requests, so that a handshake or a stall does not count as
	// distance. Without a leader, the result is needed sooner.
	samples, urgentSamples = 5, 3
)

// A peer is what this node knows about another member from polling it.
type peer struct {
	setting                 // the last response
	responded time.Duration // when the last response arrived; zero if there was none
	up        bool          // the last request succeeded
	roundTrip time.Duration // zero unless the member is up
}

// A link is the round trip between two members, which are given by name.
type link struct {
	From      string        `json:"from"`
	To        string        `json:"to"`
	RoundTrip time.Duration `json:"roundTrip"`
}

// counts reports whether a member affects the cluster's level; see [leaselevel.Counts].
func (c *Controller) counts(id string) bool {
	n, ok := c.member.State().Nodes[id]
	return ok && leaselevel.Counts(n, c.member.IsVoter(id))
}

// survey polls the other members until ctx is done. Each member has its own goroutine, so that an absent member
// delays nothing.
func (c *Controller) survey(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	running := map[string]context.CancelFunc{}
	for ctx.Err() == nil {
		changed, leader := c.member.Changed(), c.member.Raft.Changed()
		nodes, leads, counts := c.member.State().Nodes, c.member.Raft.IsLeader(), c.counts(c.member.Self())
		wanted := func(id string) bool {
			_, member := nodes[id]
			return member && id != c.member.Self() && (leads || counts && c.counts(id))
		}
		for id := range nodes {
			if running[id] == nil && wanted(id) {
				polling, cancel := context.WithCancel(ctx)
				running[id] = cancel
				wg.Go(func() { c.pollLoop(polling, id) })
			}
		}
		for id, cancel := range running {
			if !wanted(id) {
				cancel()
				delete(running, id)
			}
		}
		select {
		case <-changed:
		case <-leader:
		case <-ctx.Done():
		}
	}
}

// pollLoop polls one member until ctx is done, and then forgets it.
func (c *Controller) pollLoop(ctx context.Context, id string) {
	for ctx.Err() == nil {
		poll, leader := c.pollNow.Next(), c.member.Raft.Changed()
		interval, requests := pollInterval, samples
		switch {
		case !c.counts(id):
			interval, requests = replicaPollInterval, 1
		case c.member.Leader() == "":
			interval, requests = urgentPollInterval, urgentSamples
		}
		c.poll(ctx, id, requests)
		select {
		case <-coalesce.After(interval):
		case <-poll:
		case <-leader:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.peers, id)
}

// poll requests a member's setting and measures the round trip. It repeats the request, up to the given total,
// while the member seems distant.
func (c *Controller) poll(ctx context.Context, id string, requests int) {
	defer c.polled.Notify()
	for fastest := pollTimeout; requests > 0; requests-- {
		var response setting
		call, cancel := context.WithTimeout(ctx, pollTimeout)
		sent := clock.Now()
		err := c.member.Call(call, id, methodSetting, member.Empty{}, &response)
		cancel()
		now := clock.Now()
		fastest = min(fastest, now-sent)
		near := leaselevel.ForRoundTrip(fastest) == lease.LevelLAN

		c.mu.Lock()
		p := c.peers[id]
		if p.up = err == nil; !p.up {
			p.roundTrip = 0
		} else if p.setting, p.responded = response, now; near || requests == 1 {
			p.roundTrip = fastest
		}
		c.peers[id] = p
		c.mu.Unlock()
		if near || !p.up {
			return
		}
	}
}

// slowestLinks returns this node's slowest link to a member that counts, and the slowest link that is known between
// any two such members.
func (c *Controller) slowestLinks() (own, all link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, p := range c.peers {
		if !p.up || !c.counts(id) {
			continue
		}
		if p.roundTrip > own.RoundTrip {
			own = link{From: c.member.Name(), To: c.member.NameOf(id), RoundTrip: p.roundTrip}
		}
		if p.Slowest.RoundTrip > all.RoundTrip {
			all = p.Slowest
		}
	}
	if own.RoundTrip >= all.RoundTrip {
		all = own
	}
	return own, all
}
