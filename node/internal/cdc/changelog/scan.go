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
	// key is the last primary key sent to the client from a WITHOUT ROWID table. Event IDs from older lsnode
	// versions have no key. If such an ID has the begun flag, all rows of that table count as sent.
	key rows.Cursor

	backfill bool
	// queue holds the lower-case names of the tables that a backfill (a resend of some tables) has not started
	// yet.
	queue []string
}

// maxQueueBytes limits the total length of the table names that are queued for resending to a client. The limit
// keeps event IDs short, because each ID includes the queue so that the client can resume. Beyond the limit,
// all tables are resent.
const maxQueueBytes = 160

// The pending method reports whether a snapshot has yet to start sending the table's rows to the client. The
// client needs no change events for such a table, because those rows will be up to date. p may be nil.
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

// This method adds a table to the set of tables that are being copied to a client. It returns the updated
// progress and leaves p unchanged. A nil p is an empty set.
//
// It returns false if the table cannot be added. The client must then start over with all tables.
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

// move summarizes the rows of one table that a transaction, such as VACUUM, moved to lower rowids without
// changing their values.
//
// Such moves produce no change events. A scan in rowid order would miss a row that moves into the part already
// scanned.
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
