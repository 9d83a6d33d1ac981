package status

import (
	"slices"

	"github.com/lsnode/lsnode/internal/core/events"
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

// The next method returns the events to emit for v, a new snapshot of the cluster's state. It usually compares
// v with the previous snapshot.
//
// At startup, Raft replays old changes from its log. During the replay, only this node's own observations
// produce events, such as finding a member unreachable.
//
// When the replay ends, the method reports the changes of primary that this node missed while it was down.
// These are the changes after the given epoch, the last one that the node announced before it stopped. If the
// cluster's history lacks that epoch, the method reports just the current primary.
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

// withLocalState returns a copy of v in which member liveness, archive state and guard state come from an older
// view. This node observes those fields itself, and the rest comes from Raft. Comparing v with the copy thus
// reveals the locally observed changes and hides the Raft changes.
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
