package events

import (
	"cmp"
	"slices"
)

// ring holds a limited number of events, oldest first, and evicts the oldest when it is full. It is not
// safe for concurrent use.
type ring struct {
	size    int
	events  []Event
	dropped uint64 // ID of the most recently evicted event
}

func (r *ring) add(e Event) {
	r.events = append(r.events, e)
	if excess := len(r.events) - r.size; excess > 0 {
		r.dropped = r.events[excess-1].ID
		r.events = r.events[excess:]
	}
	if cap(r.events) > 2*r.size { // release excess capacity
		r.events = slices.Clone(r.events)
	}
}

// since returns the events with an ID greater than id. The ring never modifies the returned elements.
func (r *ring) since(id uint64) []Event {
	i, _ := slices.BinarySearchFunc(r.events, id+1, func(e Event, id uint64) int { return cmp.Compare(e.ID, id) })
	return r.events[i:]
}

// merge merges two lists that are sorted by ID.
func merge(a, b []Event) []Event {
	all := make([]Event, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if a[0].ID < b[0].ID {
			all, a = append(all, a[0]), a[1:]
		} else {
			all, b = append(all, b[0]), b[1:]
		}
	}
	return append(append(all, a...), b...)
}
