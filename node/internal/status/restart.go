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

// next returns the events between the previous view, which is nil after a start, and this one.
//
// After a start, Raft rebuilds the replicated state by replaying its log. Changes during the replay are
// old, so they produce no events. The first view after the replay yields only the changes of primary that
// the node missed while it was down, that is, those after the epoch in reported. If that epoch is unknown,
// it yields the current primary.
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

// withLocalState returns a copy of v in which the locally observed values, which Raft does not replay, come
// from was.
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
