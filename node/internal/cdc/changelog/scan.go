package changelog

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/walstream/rows"
)

// scanPos records how far a client is in receiving the existing rows of tables. Normally all tables are sent,
// in name order, so those that sort before the current table are done. In a backfill, only an explicit list of
// tables is sent.
//
// A scanPos is immutable once it is in use, so comparing pointers detects a change.
type scanPos struct {
	table string // Lower-case name of the current table; empty before the first table.
	begun bool   // some rows of the table have been read
	rowid int64  // last rowid read
	// key is the last primary key read from a WITHOUT ROWID table. Event IDs from older lsnode versions have no
	// key. They mark such a table as finished by setting begun and leaving key empty.
	key rows.Cursor

	backfill bool
	// queue holds the lower-case names of the tables that a backfill (a resend of some tables) has not started
	// yet.
	queue []string
}

// maxQueueBytes keeps event IDs short. When individual tables are resent to a client, each event ID lists the
// tables still to come, so that the client can resume. If their names total more than maxQueueBytes, the client
// starts over with all its tables instead.
const maxQueueBytes = 160

// pending reports whether a client is still waiting for the first existing row of the given table. Changes to
// such a table need not be sent, because the rows will include them when they are read. p may be nil.
func (p *scanPos) pending(table string) bool {
	if p == nil {
		return false
	}
	if p.backfill {
		return slices.Contains(p.queue, rows.Fold(table))
	}
	return rows.Fold(table) > p.table
}

// reading reports whether the given table is the one whose rows the snapshot is currently sending. p may be
// nil.
func (p *scanPos) reading(table string) bool { return p != nil && rows.Fold(table) == p.table }

// enter returns a copy of p that points to the start of the given table. The name must be in lower case.
func (p *scanPos) enter(table string) *scanPos {
	queue := slices.DeleteFunc(slices.Clone(p.queue), func(name string) bool { return name == table })
	return &scanPos{table: table, backfill: p.backfill, queue: queue}
}

// including adds a table to those whose existing rows are still to be sent. It returns the result and does not
// modify p, which may be nil. It returns false if the table cannot be added, in which case the client must
// start over with all tables.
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

// move summarizes the rows of one table whose rowids decreased in a transaction while their values stayed the
// same. VACUUM or a table rebuild can cause that if the primary key is not the rowid. Clients are not told
// about such rows. A client that is partway through receiving the table in rowid order could therefore miss
// them.
type move struct {
	Table string `json:"table"`
	// From is the highest rowid that any of the moved rows had before the transaction.
	From int64 `json:"from"`
	// To is the lowest rowid that any of the moved rows has after the transaction.
	To int64 `json:"to"`
}

// after returns where to continue reading a table's existing rows after the change log entry h. Rows are read
// in rowid order. Suppose that reading has reached rowid 50 and a transaction moves row 60 to rowid 10: that
// row would be missed. If h may describe such a move, the result is rewound to include the row. Reading a row
// twice is harmless. p may be nil.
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

// WithBackfill extends an event ID with a request to send the given tables again. Pass the result to
// [Feed.Follow], which then resumes after that event. For each table, the client gets a [Schema] event and then
// the rows, interleaved with ongoing changes. A [Complete] event follows the last table.
//
// An ID cannot hold every such request: the names may be too long, for example. WithBackfill then returns
// [Start], which requests all rows of all the client's tables.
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
