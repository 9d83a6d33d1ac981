package model

import (
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// rowModel specifies a single copy of a row. Its state is the row's content.
func rowModel(final string) porcupine.Model {
	return porcupine.Model{
		Init:              func() any { return "" },
		DescribeOperation: describe,
		Step: func(state, input, _ any) (bool, any) {
			o, row := input.(*Op), state.(string)
			switch {
			case o.Kind == Write, o.Kind == Swap && row == o.Old:
				row = o.Value
			case o.Kind == Append, o.Kind == Add:
				// Any other order would fail at the final read. Rejecting it here only shortens the search.
				if row += o.Value; !strings.HasPrefix(final, row) {
					return false, row
				}
			}
			return o.Outcome == Unknown || o.Kind == Add || o.Result == row, row
		},
	}
}

// confirmedHistory returns the operations that must be linearizable, and a read of the final content.
//
// A write with an unknown outcome stays open until the end. Each open write can double the search, so a write is left
// out if nothing depends on its value: it might as well never have run. Failed writes are left out too, so the model
// rejects any result that shows them.
func (r Row) confirmedHistory() (history []porcupine.Operation) {
	confirmed := func(o *Op) bool { return o.Outcome == OK && (o.Kind != Read || r.Reads == Linearizable) }
	observed := func(value string) bool {
		return contains(r.Final, value) || slices.ContainsFunc(r.Ops, func(o *Op) bool {
			return o.Old == value || confirmed(o) && contains(o.Result, value)
		})
	}
	var end time.Duration
	for _, o := range r.Ops {
		end = max(end, o.Return+1)
	}
	for _, o := range r.Ops {
		if confirmed(o) {
			history = append(history, operation(o, o.Return))
		} else if o.Outcome == Unknown && o.Kind != Read && observed(o.Value) {
			history = append(history, operation(o, end+1))
		}
	}
	return append(history, operation(&Op{Node: "the end", Kind: Read, Call: end, Return: end, Outcome: OK, Result: r.Final}, end))
}
