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

// CheckRecovery checks whether an operator has given this cluster up for lost and started a new one with
// "lsnode recover". If so, and if this node is primary, it steps down. The archiver calls CheckRecovery on
// finding that another cluster has taken over the archive.
func (c *Cluster) CheckRecovery(ctx context.Context) {
	if t, err := c.currentTerm(); err == nil && c.joining.CheckRecovery(ctx) {
		t.finish(member.ErrDropped)
	}
}

// MissedRecovery reports whether this node is stranded: it has no primary, and it knows that an operator has
// rebuilt the cluster from another node with "lsnode recover".
func (c *Cluster) MissedRecovery() bool { return c.joining.Missed() }

// rejectDropped keeps this voter from helping to elect a node that "lsnode recover" has removed from the
// cluster.
//
// For such a candidate, it returns a response that can abort the election. Older versions of lsnode can only be
// stalled, so once such a version has retried for too long, rejectDropped returns an error, which only
// withholds this vote. For all other candidates, it returns nil, nil.
func (c *Cluster) rejectDropped(from string, r positionRequest) (*positionResponse, error) {
	last := c.State().LastRecovery()
	switch {
	case r.Recovered != nil && *r.Recovered < last.Epoch:
		return &positionResponse{Recovery: &last}, nil
	case r.Recovered != nil || !c.Dropped(from) || c.IsVoter(from):
		return nil, nil
	case c.delayed.within(from, time.Now()):
		// The candidate was removed, but its version cannot understand a response that says so. Claim to have
		// seen the next epoch, so that each of its attempts fails until the primary tells it to rejoin.
		//
		// Do not reveal the real epoch: the candidate would retry with a higher one and outrank the real
		// primary.
		return &positionResponse{Promised: r.Epoch + 1}, nil
	}
	// This candidate was removed by "lsnode recover", but it keeps trying, so its old cluster is probably still
	// alive and needs a primary. The responses above would abort its election. Return an error instead, which
	// only withholds this node's vote.
	return nil, fmt.Errorf("report positions in epoch %d: %w", r.Epoch, member.ErrDropped)
}

// checkRecovered returns an error if a voter's response suggests that "lsnode recover" has rebuilt the cluster
// without this node. The response then does not count toward this node's election quorum.
//
// An error that wraps [promise.ErrPromised] tells the caller to abort the whole election.
func (d *candidate) checkRecovered(ctx context.Context, node string, answer positionResponse) error {
	c := d.c
	var end bool
	switch {
	case answer.Recovery != nil:
		end = c.joining.Rejoin(context.WithoutCancel(ctx), *answer.Recovery, c.HostPort(node))
	case state.FromRecovery(answer.Promised, d.epoch):
		// "lsnode recover" rebuilds a cluster with much higher epochs, so this voter's epoch suggests a rebuild
		// without this node. A voter of an older version gives no other sign.
		//
		// The command is meant for a cluster that is down, so believe the sign only if this node has seen an
		// outage. Then abort elections for a while, so that the new primary can tell this node how to rejoin.
		end = c.joining.Interrupted() && c.delayed.within(node, time.Now())
	default:
		return nil
	}
	if end {
		return fmt.Errorf("query node %s: %w: %w", c.NameOf(node), promise.ErrPromised, errRecoveredVoter)
	}
	return fmt.Errorf("query node %s: %w", c.NameOf(node), errRecoveredVoter)
}

// delays tracks, per node, how long elections have been postponed, so that they are not postponed forever. The
// zero value is ready to use, and it is safe for concurrent use.
//
// A node that "lsnode recover" has removed may try to become primary. If that node or a voter runs an older
// lsnode, the voter's response cannot explain the removal. The election is then postponed, to give the new
// primary time to notify the removed node.
type delays struct {
	mu     sync.Mutex
	byNode map[string]delay // guarded by mu
}

// delay holds the times of the first and the latest attempt in a series of election attempts.
type delay struct{ first, last time.Time }

// within reports whether an election may still be postponed because of the given node. Postponing is allowed
// for [joining.NoticeTime], counted from the first call for that node. The count restarts after a gap of more
// than NoticeTime between calls.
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
