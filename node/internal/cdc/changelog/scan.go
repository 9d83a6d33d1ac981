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
	// key is the last primary key read from a WITHOUT ROWID table. For such a table, an empty key together
	// with begun means that all rows have been read.
	key rows.Cursor

	backfill bool
	queue    []string // Lower-case names of the tables that the backfill has not started.
}

// maxQueueBytes limits the total length of the table names queued in a backfill, because event IDs contain
// them. Beyond this limit the reader gets a full snapshot.
const maxQueueBytes = 160

// pending reports whether the snapshot will read table but has not started it. Changes to such a table need
// not be sent, because the snapshot includes them. p may be nil.
func (p *scanPos) pending(table string) bool {
	if p == nil {
		return false
	}
	if p.backfill {
		return slices.Contains(p.queue, rows.Fold(table))
	}
	return rows.Fold(table) > p.table
}

// reading reports whether the snapshot is in the middle of table. p may be nil.
func (p *scanPos) reading(table string) bool { return p != nil && rows.Fold(table) == p.table }

// enter returns a snapshot position at the start of the given table, whose name must be in lower case.
func (p *scanPos) enter(table string) *scanPos {
	queue := slices.DeleteFunc(slices.Clone(p.queue), func(name string) bool { return name == table })
	return &scanPos{table: table, backfill: p.backfill, queue: queue}
}

// including returns a snapshot position that continues p and also reads all of the given table. It returns
// false if that requires a new full snapshot. p may be nil.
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

// move summarizes the rows of one table that a transaction moved to lower rowids without changing them.
// VACUUM or a table rebuild can do that if the primary key is not the rowid. Such rows have no events, but
// a snapshot that reads in rowid order would miss them.
type move struct {
	Table string `json:"table"`
	From  int64  `json:"from"` // highest rowid that a moved row had before the move
	To    int64  `json:"to"`   // lowest rowid that a moved row has after the move
}

// after returns the snapshot position to use after the change log entry with header h. If that entry may
// have moved an unread row to a rowid that the snapshot has passed, the position is rewound to include the
// row. Reading rows twice is harmless. p may be nil.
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

// WithBackfill returns a starting point for [Feed.Follow] that resumes after the given event ID and also
// sends the given tables again. For each table the reader gets a [Schema] event that creates it and then
// its rows, interleaved with the changes. A [Complete] event follows the last table. The result is [Start]
// if only a full snapshot can include the tables.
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
