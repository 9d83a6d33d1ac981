package status

import (
	"slices"

	"github.com/lsnode/lsnode/node/events"
)

// lastReported returns the epoch of the newest primary in a node's stored events, or zero if there is none.
func lastReported(stored []events.Event) uint64 {
	for _, e := range slices.Backward(stored) {
		if e.Type == events.Primary {
			return e.Epoch
		}
	}
	return 0
}

// next returns the events for the changes between the previous view of the cluster and v. The previous view
// (the was argument) is nil right after the node starts. The reported argument is the epoch of the last primary
// event that the node stored before it started.
//
// After a start, Raft rebuilds the replicated state by replaying its log. Those changes are old, so they
// produce no events. Only the node's own observations, such as a member becoming unreachable, produce events
// during the replay.
//
// The first view after the replay also yields an event for each primary that the node missed while it was down.
// These are the primaries after the reported epoch. If the view's history lacks that epoch, next yields one
// event for the current primary instead.
func (v view) next(was *view, reported uint64) (all []events.Event) {
	if was != nil && !was.replaying {
		return v.since(was)
	}
	if was != nil {
		all = v.since(v.withLocalState(*was))
	}
	if v.replaying {
		return all
	}
	i := slices.IndexFunc(v.terms, func(t termView) bool { return t.epoch == reported })
	if i < 0 {
		return append(all, v.since(nil)...)
	}
	return append(all, v.primaryChanges(view{terms: v.terms[:i+1], members: v.members})...)
}

// withLocalState returns a copy of v that has the previous view's archive state, guard state and member
// liveness. The node observes these values itself, whereas the rest of a view comes from the Raft log.
// Comparing v with the copy therefore finds only locally observed changes.
func (v view) withLocalState(was view) *view {
	v.archive, v.guard = was.archive, was.guard
	members := make(map[string]memberView, len(v.members))
	for id, m := range v.members {
		if before, known := was.members[id]; known {
			m.alive = before.alive
		}
		members[id] = m
	}
	v.members = members
	return &v
}
