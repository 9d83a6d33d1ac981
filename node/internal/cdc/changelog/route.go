package changelog

import (
	"errors"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
)

// errRestart means that the reader can continue only by receiving all rows again, in a new full snapshot.
var errRestart = errors.New("restart the snapshot")

// route decides what a client gets for an event of the given table. It returns the data to send, or nil to send
// nothing. The third argument is the table's old name if the event is a rename, and empty otherwise.
//
// An event can also make it necessary to resend existing rows. route schedules that for a single table, or
// returns errRestart if the client must start over with all tables.
func (r *reader) route(kind, table, was string, event []byte) ([]byte, error) {
	if was != "" {
		return r.routeRename(table, was, event)
	}
	p := r.id.scan
	switch {
	case !r.filter.Wants(table):
		return nil, nil
	case p.pending(table):
		// The client has yet to receive this table's existing rows. They will include this change, so skip the
		// event.
		//
		// If only some tables are being resent, the client may still have an old version of this table. It must
		// then get a DROP TABLE.
		if p.backfill && kind == Schema && debezium.IsDrop(event) {
			return event, nil
		}
		return nil, nil
	// The table's rowids were reassigned as 1, 2, 3 and so on. A client can renumber its own rows to match only
	// if it has all of them. This client is still receiving the table, so send the table again from its start.
	case kind == Renumbered && p.reading(table):
		return nil, r.backfill(table)
	// The client is partway through receiving this table's existing rows, and a schema change may have
	// reordered them. Start the table again, so that no row is missed.
	case kind == Schema && p.reading(table):
		r.id.scan = p.enter(p.table)
	}
	return event, nil
}

// routeRename returns the data to send to a client for a table rename, or nil to send nothing. Normally that is
// the unchanged event.
//
// A client cannot follow a rename if it subscribes to only one of the two names, or is still waiting for rows
// under either name. The rename then becomes two steps: drop the old table, and send all rows of the new one.
// Each step applies only if the client subscribes to that name.
//
// routeRename returns errRestart if the client must start over with all tables. That happens if it was in the
// middle of receiving all tables, or if too many tables are waiting to be resent.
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
