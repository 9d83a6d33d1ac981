package changelog

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/walstream/rows"
)

// scanPos is the progress of a snapshot, which sends a reader the existing rows of tables. A full snapshot
// reads the tables in name order, so all tables that sort before the current one are complete. A backfill is
// a partial snapshot: it reads only the current table and then the tables in queue.
//
// A scanPos is not modified once a reader points to it, so the reader can detect a change by comparing
// pointers.
type scanPos struct {
	table string // Lower-case name of the current table; empty before the first table.
	begun bool   // some rows of the table have been read
	rowid int64  // last rowid read
	// key is the last primary key read from a WITHOUT ROWID table. If key is empty for such a table although
	// the begun field is set, all of the table's rows have been read.
	key rows.Cursor

	backfill bool
	// queue holds the lower-case names of the tables that a backfill (a resend of some tables) has not started
	// yet.
	queue []string
}

// maxQueueBytes limits the total length of the table names that are queued for resending to a reader. The limit
// keeps event IDs short: each ID lists the queued names, so that the reader can resume from it. Beyond the
// limit, the reader gets all rows of all its tables instead.
const maxQueueBytes = 160

// pending reports whether the snapshot has yet to start sending the rows of the given table. Row changes in
// such a table need not be sent, because the snapshot will include them. p may be nil.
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

// enter returns a copy of p, the progress in sending existing rows, that is set to the start of the given
// table. The table's name must be in lower case.
func (p *scanPos) enter(table string) *scanPos {
	queue := slices.DeleteFunc(slices.Clone(p.queue), func(name string) bool { return name == table })
	return &scanPos{table: table, backfill: p.backfill, queue: queue}
}

// including returns a version of p, the progress in sending existing rows, under which all rows of the given
// table are also sent. It returns false if that is possible only by starting over with all tables. p may be
// nil.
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

// move summarizes the rows of one table that a transaction moved to lower rowids without changing their values.
// VACUUM or a table rebuild can do that if the primary key is not the rowid. Such rows produce no events, so a
// snapshot that is reading the table in rowid order could miss them.
type move struct {
	Table string `json:"table"`
	// From is the highest old rowid among the rows to which the transaction gave lower rowids.
	From int64 `json:"from"`
	// To is the lowest new rowid among the rows to which the transaction gave lower rowids.
	To int64 `json:"to"`
}

// after returns the progress from which a snapshot continues after the change log entry with header h. A
// snapshot reads a table in rowid order, so it would miss an unread row that gets a rowid it has already
// passed. If the entry may have caused that, the result is rewound to include the row. Reading rows twice is
// harmless. p may be nil.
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

// WithBackfill returns a starting point for [Feed.Follow] that resumes after the given event ID and also sends
// the given tables again. For each table, the reader gets a [Schema] event with the table's definition,
// followed by the table's rows. Ongoing changes are interleaved with those rows. A [Complete] event follows the
// last table.
//
// If the tables cannot be added to the event ID, for example because their names are too long, WithBackfill
// returns [Start]. The reader then gets all rows of all its tables.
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
