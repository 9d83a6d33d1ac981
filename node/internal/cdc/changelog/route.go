package changelog

import (
	"errors"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
)

// errRestart means that the reader can continue only by receiving all rows again, in a new full snapshot.
var errRestart = errors.New("restart the snapshot")

// route returns the data to send to the consumer for an event of the given table, or nil to send nothing. If
// the reader is being sent existing rows (a snapshot), route also adjusts the snapshot's progress. The third
// argument is the table's previous name if the event renames the table, and empty otherwise. route returns
// errRestart if the reader needs all rows again.
func (r *reader) route(kind, table, was string, event []byte) ([]byte, error) {
	if was != "" {
		return r.routeRename(table, was, event)
	}
	p := r.id.scan
	switch {
	case !r.filter.Wants(table):
		return nil, nil
	case p.pending(table):
		// The snapshot has not reached this table yet, so the rows that it sends later will include this
		// change. Skip the event, unless it is a DROP TABLE during a backfill (a resend of some tables). The
		// consumer needs that drop, because it may still have the table's old rows.
		if p.backfill && kind == Schema && debezium.IsDrop(event) {
			return event, nil
		}
		return nil, nil
	// The table's rows got new rowids while they were being sent. The event does not list the new rowids: the
	// consumer derives them by counting all rows. It has only some of the rows, so send the table again
	// instead.
	case kind == Renumbered && p.reading(table):
		return nil, r.backfill(table)
	// The schema change may have reordered the rows of the table that is being sent, so send that table again
	// from its start.
	case kind == Schema && p.reading(table):
		r.id.scan = p.enter(p.table)
	}
	return event, nil
}

// routeRename returns the data to send for an event that renames a table, or nil to send nothing. If the
// reader's filter selects both the old and the new name, the event is normally sent unchanged.
//
// The consumer cannot simply rename its table if the filter selects only one of the names. The same is true
// while the rows of either name are due to be resent. In these cases routeRename returns a drop event for the
// old name, if that name is selected. It also schedules sending all rows under the new name, if that name is
// selected.
//
// It returns errRestart if a selected table is renamed during a full snapshot, or if too many tables are queued
// for resending.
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
