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

// The next method returns the events to emit for a new view of the cluster's state, usually by comparing it
// with the previous view.
//
// At startup, Raft replays old changes from its log. These produce no events, but local observations, such as
// an unreachable member, do.
//
// After the replay, the method reports each change of primary that the node missed while it was down. The
// parameter named reported is the epoch of the last primary announced in the node's previous run. If that epoch
// is not in the cluster's history, the method reports just the current primary.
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

// withLocalState returns a copy of v that takes its locally observed fields, such as member liveness, from the
// previous view. The copy and v share the same Raft state, so they differ only where a local observation has
// changed.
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
