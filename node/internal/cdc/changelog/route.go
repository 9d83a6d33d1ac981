package changelog

import (
	"errors"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
)

// errRestart means that the reader can continue only with a new full snapshot.
var errRestart = errors.New("restart the snapshot")

// route decides what the consumer receives for an event of table, and adjusts the snapshot's progress. was
// is the table's previous name if the event renames it. route returns the event's data, or nil if nothing is
// to be sent.
func (r *reader) route(kind, table, was string, event []byte) ([]byte, error) {
	if was != "" {
		return r.routeRename(table, was, event)
	}
	p := r.id.scan
	switch {
	case !r.filter.Wants(table):
		return nil, nil
	case p.pending(table):
		// The snapshot reads the table later, with this change included. But it skips a dropped table, of which
		// the consumer may still have rows from before a backfill.
		if p.backfill && kind == Schema && debezium.IsDrop(event) {
			return event, nil
		}
		return nil, nil
	case kind == Renumbered && p.reading(table): // the consumer has only some rows, so it cannot renumber them
		return nil, r.backfill(table)
	case kind == Schema && p.reading(table): // the order of the rows may have changed
		r.id.scan = p.enter(p.table)
	}
	return event, nil
}

// routeRename passes a rename on if the consumer has all rows of the table and wants it under the new name.
// Otherwise the consumer sees the old name dropped and the new name backfilled, as far as it wants them.
func (r *reader) routeRename(table, was string, event []byte) ([]byte, error) {
	p, wanted, wants := r.id.scan, r.filter.Wants(was), r.filter.Wants(table)
	switch {
	case !wanted && !wants:
		return nil, nil
	case p != nil && !p.backfill:
		return nil, errRestart
	case wanted && wants && !p.pending(was) && !p.reading(was) && !p.pending(table) && !p.reading(table):
		return event, nil
	}
	if wants {
		if err := r.backfill(table); err != nil || !wanted {
			return nil, err
		}
	}
	return debezium.DropInstead(event, was)
}

// backfill schedules table to be sent again from its start.
func (r *reader) backfill(table string) error {
	next, ok := r.id.scan.including(table)
	if !ok {
		return errRestart
	}
	r.id.scan = next
	return nil
}
