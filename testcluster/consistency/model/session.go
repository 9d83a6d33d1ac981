package model

import (
	"slices"

	"github.com/anishathalye/porcupine"
)

// sessionModel specifies unconfirmed reads of a list. A valid result is a prefix of the final list, followed by
// values that a failover has lost. Lost values are never owed, so the state is the length of the prefix that the
// session's reads must include.
func (r Row) sessionModel() porcupine.Model {
	final := values(r.Final)
	writes := map[string]*Op{}
	for _, o := range r.Ops {
		writes[o.Value] = o
	}
	return porcupine.Model{
		Init:              func() any { return 0 },
		DescribeOperation: describe,
		Step: func(state, input, _ any) (bool, any) {
			o, owed := input.(*Op), state.(int)
			if o.Kind != Read {
				if r.Reads != AnyPrefix {
					owed = max(owed, slices.Index(final, o.Value)+1)
				}
				return true, owed
			}
			seen, valid := survivingPrefix(o, final, writes)
			if !valid || seen < owed {
				return false, owed
			}
			if r.Reads != Monotonic {
				return true, owed
			}
			for seen > owed && r.mayForget(o, writes[final[seen-1]]) {
				seen--
			}
			return true, seen
		},
	}
}

// survivingPrefix returns how many values of the final list a read shows, and whether the list can ever have had the
// content that the read returned.
func survivingPrefix(read *Op, final []string, writes map[string]*Op) (length int, valid bool) {
	result := values(read.Result)
	for i, value := range result {
		switch w := writes[value]; {
		case w == nil, w.Outcome == Refused, w.Call > read.Return:
			return 0, false
		case i == length && i < len(final) && final[i] == value:
			length++
		case slices.Contains(final, value), slices.Contains(result[:i], value): // reordered, or executed twice
			return 0, false
		}
	}
	return length, true
}

// sessionHistories returns the successful operations of each session, or nothing if reads are linearizable.
func (r Row) sessionHistories() map[string][]porcupine.Operation {
	sessions := map[string][]porcupine.Operation{}
	for _, o := range r.Ops {
		if o.Outcome == OK && r.Reads != Linearizable {
			sessions[o.Session] = append(sessions[o.Session], operation(o, o.Return))
		}
	}
	return sessions
}
