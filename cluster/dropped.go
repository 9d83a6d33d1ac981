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

// A quorum-loss recovery continues the cluster on one node, in a much higher epoch, and drops the other
// members. A dropped candidate must never adopt that epoch: its commits would then supersede those of the
// recovered cluster, in the archive too. This file enforces the rule on voters and on candidates.

// ArchivedRecovery is a recovery that was run on another node of this cluster and is recorded in the
// archive.
type ArchivedRecovery = joining.ArchivedRecovery

// errRecoveredVoter means that "lsnode recover" was run, and the voter that responded now belongs to the
// recovered cluster, which excludes this node.
var errRecoveredVoter = errors.New("it belongs to a cluster that was recovered without this node")

// CheckRecovery ends this node's term as primary if a recovery on another node has replaced its cluster. The
// archiver calls it when the archive rejects this cluster.
func (c *Cluster) CheckRecovery(ctx context.Context) {
	if t, err := c.currentTerm(); err == nil && c.joining.CheckRecovery(ctx) {
		t.finish(member.ErrDropped)
	}
}

// MissedRecovery reports whether this node knows that the cluster was recovered without it, and has not joined
// the recovered cluster yet.
func (c *Cluster) MissedRecovery() bool { return c.joining.Missed() }

// rejectDropped rejects the position request of a candidate that was left out of this cluster's last
// quorum-loss recovery ("lsnode recover"). It returns either the response to send or an error. For any other
// candidate it returns nil, nil.
func (c *Cluster) rejectDropped(from string, r positionRequest) (*positionResponse, error) {
	last := c.State().LastRecovery()
	switch {
	case r.Recovered != nil && *r.Recovered < last.Epoch:
		return &positionResponse{Recovery: &last}, nil
	case r.Recovered != nil || !c.Dropped(from) || c.IsVoter(from):
		return nil, nil
	case c.delayed.within(from, time.Now()):
		// The candidate runs an older version, which understands only one rejection: "a higher epoch is
		// promised". Report just its own epoch plus one, so that it does not adopt this cluster's much higher
		// epoch. It keeps campaigning until this cluster's primary notifies it of the recovery.
		return &positionResponse{Promised: r.Epoch + 1}, nil
	}
	// This candidate was excluded by a recovery but still campaigns after joining.NoticeTime, so its own
	// cluster is probably alive. Return a plain error, which lets its failover proceed without this voter.
	return nil, fmt.Errorf("report positions in epoch %d: %w", r.Epoch, member.ErrDropped)
}

// checkRecovered returns an error if a voter's response comes from a recovered cluster. The error wraps
// [promise.ErrPromised] if the candidacy must end; otherwise the voter merely does not count.
func (d *candidate) checkRecovered(ctx context.Context, node string, answer positionResponse) error {
	c := d.c
	var end bool
	switch {
	case answer.Recovery != nil:
		end = c.joining.Rejoin(context.WithoutCancel(ctx), *answer.Recovery, c.HostPort(node))
	case state.FromRecovery(answer.Promised, d.epoch):
		// The voter's much higher epoch shows that it belongs to a recovered cluster. It runs an older version,
		// which sends no details. If this node's own cluster was interrupted, end the candidacy for now: the
		// recovered primary will soon make this node rejoin.
		end = c.joining.Interrupted() && c.delayed.within(node, time.Now())
	default:
		return nil
	}
	if end {
		return fmt.Errorf("query node %s: %w: %w", c.NameOf(node), promise.ErrPromised, errRecoveredVoter)
	}
	return fmt.Errorf("query node %s: %w", c.NameOf(node), errRecoveredVoter)
}

// delays limits how long elections are held back because of a node that runs an older version and is on the
// other side of a quorum-loss recovery. The zero value is ready to use. It is safe for concurrent use.
type delays struct {
	mu     sync.Mutex
	byNode map[string]delay // guarded by mu
}

// delay holds the times of the first and the latest attempt in a series of election attempts.
type delay struct{ first, last time.Time }

// within records an election attempt that involves the given node. It reports whether the current series of
// such attempts began less than [joining.NoticeTime] ago. A gap of more than NoticeTime between two attempts
// starts a new series.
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
