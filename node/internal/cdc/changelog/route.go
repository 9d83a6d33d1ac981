package changelog

import (
	"errors"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
)

// errRestart means that the reader can continue only with a new full snapshot.
var errRestart = errors.New("restart the snapshot")

// route returns the data to send to the consumer for an event of table, or nil to send nothing. It also
// adjusts the progress of a running snapshot. If the event renames the table, the argument was holds the
// previous name. route returns errRestart if the reader needs a new full snapshot.
func (r *reader) route(kind, table, was string, event []byte) ([]byte, error) {
	if was != "" {
		return r.routeRename(table, was, event)
	}
	p := r.id.scan
	switch {
	case !r.filter.Wants(table):
		return nil, nil
	case p.pending(table):
		// The snapshot has not reached this table yet and will include this change, so skip the event. One
		// event must still be sent: a DROP TABLE during a backfill (a resend of some tables), because the
		// consumer may still have the table's old rows.
		if p.backfill && kind == Schema && debezium.IsDrop(event) {
			return event, nil
		}
		return nil, nil
	// The table's rowids changed while the snapshot was reading it. The consumer cannot renumber a partial
	// table, so send the table again.
	case kind == Renumbered && p.reading(table):
		return nil, r.backfill(table)
	// The schema change may have reordered the rows, so read the table again from its start.
	case kind == Schema && p.reading(table):
		r.id.scan = p.enter(p.table)
	}
	return event, nil
}

// routeRename handles an event that renames a table. If the filter selects both names, it normally returns
// the event unchanged.
//
// If the filter selects only one name, or a backfill (a resend of some tables) involves either name, the
// rename is split. routeRename returns a drop event if the old name is selected, and schedules a backfill if
// the new name is selected.
//
// It returns errRestart if a selected table is renamed during a full snapshot, or if the backfill queue is
// full.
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

// backfill schedules all rows of table to be sent again. It returns errRestart if that requires a new full
// snapshot.
func (r *reader) backfill(table string) error {
	next, ok := r.id.scan.including(table)
	if !ok {
		return errRestart
	}
	r.id.scan = next
	return nil
}
