package changelog

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/walstream/rows"
)

// scanPos tracks the progress of a snapshot, which sends a database's existing rows to a client. Normally all
// tables are sent, in name order. If backfill is set, only selected tables are sent.
//
// A scanPos is immutable once it is in use, so comparing pointers detects a change.
type scanPos struct {
	table string // Lower-case name of the current table; empty before the first table.
	begun bool   // some rows of the table have been read
	rowid int64  // last rowid read
	// The key field is the last primary key sent to the client from a WITHOUT ROWID table.
	//
	// Event IDs from older lsnode versions have no key, so they cannot resume mid-table. If such an ID shows
	// that rows were read, the whole table counts as sent.
	key rows.Cursor

	backfill bool
	// queue holds the lower-case names of the tables that a backfill (a resend of some tables) has not started
	// yet.
	queue []string
}

// maxQueueBytes limits the total length of the table names in a backfill, which resends selected tables to a
// client. Each event ID includes the names of the waiting tables, so the limit keeps IDs short. Beyond the
// limit, all tables are resent.
const maxQueueBytes = 160

// The pending method reports whether the table is still waiting for its rows to be sent to the client. Change
// events for such a table can be skipped, because the rows will already include those changes. p may be nil.
func (p *scanPos) pending(table string) bool {
	if p == nil {
		return false
	}
	if p.backfill {
		return slices.Contains(p.queue, rows.Fold(table))
	}
	return rows.Fold(table) > p.table
}

// This method reports whether the given table is the one that p is currently scanning. It returns false if p is
// nil.
func (p *scanPos) reading(table string) bool { return p != nil && rows.Fold(table) == p.table }

// enter returns a copy of p that points to the start of the given table. The name must be in lower case.
func (p *scanPos) enter(table string) *scanPos {
	queue := slices.DeleteFunc(slices.Clone(p.queue), func(name string) bool { return name == table })
	return &scanPos{table: table, backfill: p.backfill, queue: queue}
}

// This method returns a scan position like p that also schedules the table's rows to be sent to the client. p
// is not modified, and is nil if no scan is running.
//
// It returns false if a full snapshot has already reached the table, or if the queued names would exceed
// maxQueueBytes. The client must then start over with all tables.
func (p *scanPos) including(table string) (*scanPos, bool) {
	if p.pending(table) {
		return p, true
	}
	if p != nil && !p.backfill {
		return nil, false
	}
	next := scanPos{backfill: true}
	if p != nil {
		if next.queue = p.queue; !p.reading(table) {
			next = *p
		}
	}
	next.queue = append(slices.Clone(next.queue), rows.Fold(table))
	size := 0
	for _, name := range next.queue {
		size += len(name) + 1
	}
	return &next, size <= maxQueueBytes
}

// A move summarizes the rows of one table that a transaction, such as VACUUM, gave lower rowids without
// changing their values. This produces no change events.
//
// A client that is copying the table in rowid order could miss those rows. The move shows how far its scan must
// go back.
type move struct {
	Table string `json:"table"`
	// From is the highest old rowid among the rows whose rowid a transaction decreased.
	From int64 `json:"from"`
	// To is the lowest new rowid among the rows whose rowid a transaction decreased.
	To int64 `json:"to"`
}

// A table is scanned in batches, and transactions can commit between them. This method returns the scan's
// position, adjusted for the transaction h. It accepts a nil p.
//
// Suppose the scan is at rowid 50, and the transaction moves row 60 to rowid 10. The scan must go back, or it
// would miss that row. When in doubt it goes back, because reading a row twice is harmless.
func (p *scanPos) after(h head) *scanPos {
	if p == nil || !p.begun || p.key != "" {
		return p
	}
	if !h.TracksMoves {
		return p.enter(p.table)
	}
	for _, m := range h.Moves {
		if !p.reading(m.Table) || p.rowid < m.To || m.From <= p.rowid {
			continue
		}
		back := p.enter(p.table)
		if m.To > math.MinInt64 {
			back.begun, back.rowid = true, m.To-1
		}
		return back
	}
	return p
}

// WithBackfill appends table names to an event ID. Given the result, [Feed.Follow] resumes after that event and
// also resends all rows of those tables.
//
// For each table, the client gets a [Schema] event and then the rows, interleaved with ongoing changes. A
// [Complete] event follows the last table.
//
// If the names cannot be added to the ID, WithBackfill returns [Start], which resends all tables.
func WithBackfill(since string, tables ...string) (string, error) {
	if since == Start {
		return Start, nil
	}
	if since == "" {
		return "", errors.New("backfill tables: there is no position to continue from")
	}
	i, err := parseID(since)
	if err != nil {
		return "", fmt.Errorf("backfill tables: %w", err)
	}
	for _, table := range tables {
		var ok bool
		if i.scan, ok = i.scan.including(table); !ok {
			return Start, nil
		}
	}
	return i.String(), nil
}
