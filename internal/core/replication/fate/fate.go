// Package fate decides what one node can know about a commit: the cluster has kept it, a failover has lost it, or the
// node cannot tell. Waits, SQL reads, the proxy and change consumers all use this decision.
//
// A node's timeline can be behind the cluster's. The absence of a commit therefore proves nothing, unless the node
// knows how that commit's epoch ended, or has heard from the primary since the client received the position.
package fate

import (
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// Fate is what a node knows about a commit.
type Fate int

const (
	// Pending means that the commit has not reached the node, and may still arrive.
	Pending Fate = iota
	// Kept means that the node has the commit, and knows of no failover that has lost it.
	Kept
	// Lost means that the commit is not in the cluster's history, and never will be.
	Lost
	// Forgotten means that the commit is older than the retained timeline, so no node can tell any more.
	Forgotten
)

// View is a node's knowledge of one database.
type View struct {
	Timeline state.Timeline
	Database string
	Has      walstream.Position // the last commit that the node has
	// Current means that Has includes every commit that was made before the client's request.
	Current bool
	// PrimaryEpoch is the epoch that a primary has reported since the client's request, or 0.
	PrimaryEpoch walstream.Epoch
}

// Of returns the fate of the commit at a position.
func (v View) Of(at walstream.Position) Fate {
	discarded := uint64(at.Epoch) <= v.Timeline.Newest() && !v.Timeline.Contains(v.Database, at)
	switch {
	case v.Timeline.IsDeleted(v.Database, at):
		return Lost
	case discarded && v.precedesTimeline(at):
		return Forgotten
	case discarded:
		return Lost
	case v.Has.Compare(at) >= 0:
		return Kept
	case v.Current, v.PrimaryEpoch != 0 && at.Epoch > v.PrimaryEpoch: // the position is from another cluster
		return Lost
	}
	return Pending
}

// precedesTimeline reports whether the timeline was trimmed, and the position is from before its oldest epoch.
func (v View) precedesTimeline(at walstream.Position) bool {
	segments := v.Timeline.Segments(v.Database)
	oldest := segments[len(segments)-1].Epoch // without segments, no position is discarded
	_, complete := v.Timeline.Start(v.Database, uint64(oldest))
	return !complete && at.Epoch < oldest
}
