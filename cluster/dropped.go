package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/joining"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/state"
)

// After a quorum is lost, "lsnode recover" rebuilds the cluster on one node and drops the other members. The
// rebuilt cluster uses much higher epochs, so that its commits supersede those of the dropped members, also in
// the archive.
//
// A dropped member may still try to become primary. Normally a voter rejects an outdated candidate by reporting
// its own epoch, and the candidate retries with a higher one. A dropped member must never do that, or its
// commits would supersede those of the rebuilt cluster. This file prevents it on both the voter's and the
// candidate's side.

// ArchivedRecovery describes a run of "lsnode recover" on another node of this cluster, as recorded in the
// archive. That command continues a cluster on one node after the quorum is lost.
type ArchivedRecovery = joining.ArchivedRecovery

// errRecoveredVoter means that this node asked a voter for its database positions, but "lsnode recover" has
// moved that voter to a cluster that excludes this node.
var errRecoveredVoter = errors.New("it belongs to a cluster that was recovered without this node")

// CheckRecovery ends this node's term as primary if "lsnode recover" on another node has replaced this cluster.
// The archiving code calls it when the archive turns out to belong to such a recovered cluster.
func (c *Cluster) CheckRecovery(ctx context.Context) {
	if t, err := c.currentTerm(); err == nil && c.joining.CheckRecovery(ctx) {
		t.finish(member.ErrDropped)
	}
}

// MissedRecovery reports whether this node has no primary and knows that "lsnode recover" on another node has
// continued the cluster without it.
func (c *Cluster) MissedRecovery() bool { return c.joining.Missed() }

// rejectDropped refuses to support a candidate for primary that "lsnode recover" has dropped from this cluster.
// For such a candidate, it returns either a rejection to send or an error. For any other candidate, it returns
// nil, nil.
func (c *Cluster) rejectDropped(from string, r positionRequest) (*positionResponse, error) {
	last := c.State().LastRecovery()
	switch {
	case r.Recovered != nil && *r.Recovered < last.Epoch:
		return &positionResponse{Recovery: &last}, nil
	case r.Recovered != nil || !c.Dropped(from) || c.IsVoter(from):
		return nil, nil
	case c.delayed.within(from, time.Now()):
		// The candidate was dropped by "lsnode recover" but runs an older version. The only rejection it
		// understands is "I have seen a higher epoch", after which it retries above that epoch. Revealing this
		// cluster's real epoch would let the candidate overtake it, so report just one more than the
		// candidate's epoch. The candidate keeps retrying until this cluster's primary tells it that it was
		// dropped.
		return &positionResponse{Promised: r.Epoch + 1}, nil
	}
	// The candidate was dropped by "lsnode recover", but it has kept campaigning for longer than it takes to
	// learn that. So its cluster is probably still alive, and must not be left without a primary forever. A
	// rejection would abort the election. Return an ordinary error instead, so that the candidate can win
	// without this voter.
	return nil, fmt.Errorf("report positions in epoch %d: %w", r.Epoch, member.ErrDropped)
}

// checkRecovered checks a voter's response for signs that "lsnode recover" has rebuilt the cluster without this
// node. If so, the response must not count, and checkRecovered returns an error. If that error wraps
// [promise.ErrPromised], this node must abort its attempt to become primary. Otherwise it may continue with the
// remaining voters.
func (d *candidate) checkRecovered(ctx context.Context, node string, answer positionResponse) error {
	c := d.c
	var end bool
	switch {
	case answer.Recovery != nil:
		end = c.joining.Rejoin(context.WithoutCancel(ctx), *answer.Recovery, c.HostPort(node))
	case state.FromRecovery(answer.Promised, d.epoch):
		// The voter's epoch is so high that "lsnode recover" must have rebuilt the cluster without this node.
		// The voter runs an older version, so its response lacks the details that this node needs to rejoin. If
		// this node's own cluster has had an outage, abort the election for a limited time. That gives the
		// rebuilt cluster's primary time to tell this node to rejoin.
		end = c.joining.Interrupted() && c.delayed.within(node, time.Now())
	default:
		return nil
	}
	if end {
		return fmt.Errorf("query node %s: %w: %w", c.NameOf(node), promise.ErrPromised, errRecoveredVoter)
	}
	return fmt.Errorf("query node %s: %w", c.NameOf(node), errRecoveredVoter)
}

// delays limits how long elections are postponed after "lsnode recover" has rebuilt the cluster without some of
// its nodes. Older versions cannot report or detect such a recovery during an election. An election that
// involves an older node is therefore postponed, so that the excluded nodes can be notified first. The time is
// tracked per node. The zero value is ready to use, and it is safe for concurrent use.
type delays struct {
	mu     sync.Mutex
	byNode map[string]delay // guarded by mu
}

// delay holds the times of the first and the latest attempt in a series of election attempts.
type delay struct{ first, last time.Time }

// within reports whether an election that involves the given node may be postponed once more. The first call
// for a node starts a period of [joining.NoticeTime], during which the result is true. If there are no calls
// for that node for longer than NoticeTime, the next call starts a new period.
func (d *delays) within(node string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byNode == nil {
		d.byNode = map[string]delay{}
	}
	series := d.byNode[node]
	if now.Sub(series.last) > joining.NoticeTime {
		series.first = now
	}
	series.last = now
	d.byNode[node] = series
	return now.Sub(series.first) < joining.NoticeTime
}
