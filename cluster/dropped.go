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

// After a quorum is lost, "lsnode recover" continues the cluster on one node, in a much higher epoch, and drops
// the other members. A dropped member may still try to become primary. It must never take over the high epoch
// from a voter's response. Otherwise its commits would supersede those of the recovered cluster, also in the
// archive. This file enforces the rule both when this node votes and when it tries to become primary.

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

// rejectDropped checks a request for this voter's database positions from a node that wants to become primary.
// It rejects the request if the last "lsnode recover" dropped that node from this cluster, and then returns
// either the response to send or an error. Otherwise it returns nil, nil.
func (c *Cluster) rejectDropped(from string, r positionRequest) (*positionResponse, error) {
	last := c.State().LastRecovery()
	switch {
	case r.Recovered != nil && *r.Recovered < last.Epoch:
		return &positionResponse{Recovery: &last}, nil
	case r.Recovered != nil || !c.Dropped(from) || c.IsVoter(from):
		return nil, nil
	case c.delayed.within(from, time.Now()):
		// The requesting node was dropped by "lsnode recover" and runs an older version. It understands only
		// one rejection: "a higher epoch is promised". Report the requested epoch plus one, so that the node
		// does not take over this cluster's much higher epoch. The node keeps retrying until this cluster's
		// primary tells it that it was dropped.
		return &positionResponse{Promised: r.Epoch + 1}, nil
	}
	// The requesting node was dropped by "lsnode recover", but it has been trying to become primary for longer
	// than joining.NoticeTime. So the old cluster is probably still running. An epoch rejection would abort
	// that node's election. Return an ordinary error instead, so that the election can proceed without this
	// voter.
	return nil, fmt.Errorf("report positions in epoch %d: %w", r.Epoch, member.ErrDropped)
}

// checkRecovered returns an error if a voter's response shows that "lsnode recover" has moved the voter to a
// cluster that excludes this node. The error wraps [promise.ErrPromised] if this node's attempt to become
// primary must end. After any other error, the attempt continues without that voter.
func (d *candidate) checkRecovered(ctx context.Context, node string, answer positionResponse) error {
	c := d.c
	var end bool
	switch {
	case answer.Recovery != nil:
		end = c.joining.Rejoin(context.WithoutCancel(ctx), *answer.Recovery, c.HostPort(node))
	case state.FromRecovery(answer.Promised, d.epoch):
		// The voter's much higher epoch shows that "lsnode recover" has moved it to another cluster. The voter
		// runs an older version, which does not describe that recovery. If this node has not heard from its own
		// primary for a while, give up becoming primary for now. The primary of the recovered cluster will soon
		// make this node rejoin.
		end = c.joining.Interrupted() && c.delayed.within(node, time.Now())
	default:
		return nil
	}
	if end {
		return fmt.Errorf("query node %s: %w: %w", c.NameOf(node), promise.ErrPromised, errRecoveredVoter)
	}
	return fmt.Errorf("query node %s: %w", c.NameOf(node), errRecoveredVoter)
}

// delays tracks, for each node, how long elections have been postponed because of that node, so that the
// postponement can be limited. This happens when "lsnode recover" has split the cluster and a node in the other
// part runs an older version. The zero value is ready to use. It is safe for concurrent use.
type delays struct {
	mu     sync.Mutex
	byNode map[string]delay // guarded by mu
}

// delay holds the times of the first and the latest attempt in a series of election attempts.
type delay struct{ first, last time.Time }

// within reports whether an election may still be postponed because of the given node, and records the attempt.
// Elections may be postponed for [joining.NoticeTime], counted from the first call for that node. A gap of more
// than NoticeTime between two calls restarts that period.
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
