package changelog

import (
	"errors"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
)

// errRestart means that the reader can continue only by receiving all rows again, in a new full snapshot.
var errRestart = errors.New("restart the snapshot")

// route filters one change event for a client. It returns the data to send, or nil to send nothing. The third
// argument is the table's old name if the event is a rename.
//
// Some events, such as schema changes, mean that rows must be sent again. route schedules that for one table,
// or returns errRestart if the client must start over with all tables.
func (r *reader) route(kind, table, was string, event []byte) ([]byte, error) {
	if was != "" {
		return r.routeRename(table, was, event)
	}
	p := r.id.scan
	switch {
	case !r.filter.Wants(table):
		return nil, nil
	case p.unsent(table):
		// The client will later get all rows of this table, with this change already applied, so skip the
		// event.
		//
		// During a backfill, however, send a DROP TABLE event. A backfill resends tables, so the client may
		// have an older copy that it must delete.
		if p.backfill && kind == Schema && debezium.IsDrop(event) {
			return event, nil
		}
		return nil, nil
	// A Renumbered event tells the client that a table's rows have new rowids. This client has received only
	// part of the table, so it cannot apply the event. Send the whole table again instead.
	case kind == Renumbered && p.reading(table):
		return nil, r.backfill(table, true)
	// The client is partway through receiving this table's existing rows, and a schema change may have
	// reordered them. Start the table again, so that no row is missed.
	case kind == Schema && p.reading(table):
		r.id.scan = p.enter(p.table)
	}
	return event, nil
}

// routeRename returns the event to send to a client when a table is renamed, or nil to send nothing.
//
// A client that subscribes to both names and follows the table gets the rename event. Otherwise:
//   - If it subscribes to the old name, it gets a drop event for that name.
//   - If it subscribes to the new name, it gets all rows under that name.
//
// routeRename returns errRestart instead if the client must start over with all tables. That happens, for
// example, if one of the client's tables is renamed during a full snapshot.
func (r *reader) routeRename(table, was string, event []byte) ([]byte, error) {
	p, wanted, wants := r.id.scan, r.filter.Wants(was), r.filter.Wants(table)
	switch {
	case !wanted && !wants:
		return nil, nil
	case p != nil && !p.backfill:
		return nil, errRestart
	case wanted && wants && !p.unsent(was) && !p.unsent(table):
		if p.pending(was) || p.reading(was) || p.reading(table) { // The backfill continues under the new name.
			r.id.scan = r.id.scan.renamed(was, table)
		}
		return event, nil
	}
	if wants {
		if err := r.backfill(table, false); err != nil || !wanted {
			return nil, err
		}
	}
	return debezium.DropInstead(event, was)
}

// backfill schedules all rows of a table to be sent to the client; see [scanPos.including]. If the table cannot be
// queued, for example because the queue is full, it returns errRestart. The client must then start over with all
// tables.
func (r *reader) backfill(table string, followed bool) error {
	next, ok := r.id.scan.including(table, followed)
	if !ok || next != r.id.scan && !r.id.scan.reading(table) && next.queueBytes() > maxQueueBytes {
		return errRestart
	}
	r.id.scan = next
	return nil
}
