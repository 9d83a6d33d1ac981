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

// next returns the events to emit when the node takes v, a new snapshot of the cluster's state. Normally these
// describe the differences from the previous snapshot, which is nil right after the node starts.
//
// After a start, Raft rebuilds the cluster's state by replaying its log. Those changes are old, so they produce
// no events. Changes that the node observes itself, such as a member becoming unreachable, do produce events
// during the replay.
//
// When the replay ends, next emits an event for each change of primary that the node missed while it was down.
// The last argument is the epoch of the last primary that the node announced before it stopped. If the cluster
// does not remember that epoch, next announces only the current primary.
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

// withLocalState builds a baseline for detecting only the changes that this node observes itself, and not those
// from the Raft log. It copies the cluster snapshot v, but takes the archive state, guard state and member
// liveness from the previous snapshot.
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
