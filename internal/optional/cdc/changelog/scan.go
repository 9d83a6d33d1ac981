package changelog

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/rows"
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
	// The queue and resend fields hold the lower-case names of the tables that a backfill has not started yet.
	// The client does not have the tables in queue, so their events are skipped. It already follows those in
	// resend, so their events continue without a gap.
	queue, resend []string
}

// maxQueueBytes limits the total length of the waiting tables' names when a reader adds a table to a backfill,
// because each event ID includes those names. Beyond the limit, all tables are resent.
const maxQueueBytes = 160

// pending reports whether the table is still waiting for its rows to be sent to the client. p may be nil.
func (p *scanPos) pending(table string) bool {
	return p.unsent(table) || p != nil && slices.Contains(p.resend, Fold(table))
}

// unsent reports whether the table is pending and the client does not have it. Events for such a table can be
// skipped, because the rows will already include those changes. p may be nil.
func (p *scanPos) unsent(table string) bool {
	if p == nil {
		return false
	}
	if p.backfill {
		return slices.Contains(p.queue, Fold(table))
	}
	return Fold(table) > p.table
}

// This method reports whether the given table is the one that p is currently scanning. It returns false if p is
// nil.
func (p *scanPos) reading(table string) bool { return p != nil && Fold(table) == p.table }

// enter returns a copy of p that points to the start of the given table. The name must be in lower case.
func (p *scanPos) enter(table string) *scanPos {
	without := func(names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == table })
	}
	return &scanPos{table: table, backfill: p.backfill, queue: without(p.queue), resend: without(p.resend)}
}

// including returns a scan position like p that also schedules the table's rows to be sent to the client. The
// followed argument says whether the client already receives the table's events. p is not modified, and is nil if
// no scan is running.
//
// It returns false if a full snapshot has already reached the table.
func (p *scanPos) including(table string, followed bool) (*scanPos, bool) {
	if p.unsent(table) || followed && p.pending(table) {
		return p, true
	}
	if p != nil && !p.backfill {
		return nil, false
	}
	next := scanPos{backfill: true}
	if p != nil {
		next = *p
		if p.reading(table) {
			next = scanPos{backfill: true}
		}
		rest := p.enter(Fold(table))
		next.queue, next.resend = rest.queue, rest.resend
	}
	if followed {
		next.resend = append(next.resend, Fold(table))
	} else {
		next.queue = append(next.queue, Fold(table))
	}
	return &next, true
}

// renamed returns a copy of the backfill position p in which a table that the client follows is resent under its
// new name.
func (p *scanPos) renamed(was, table string) *scanPos {
	next, _ := p.including(table, true)
	moved := *next
	moved.resend = slices.DeleteFunc(slices.Clone(next.resend), func(name string) bool { return name == Fold(was) && name != Fold(table) })
	return &moved
}

// queueBytes returns the total length of the waiting tables' names, with a separator for each.
func (p *scanPos) queueBytes() (n int) {
	for _, name := range slices.Concat(p.queue, p.resend) {
		n += len(name) + 1
	}
	return n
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

// ErrSnapshotting means that a backfill cannot start, because a snapshot of all tables is in progress.
var ErrSnapshotting = errors.New("a snapshot of all tables is in progress")

// WithBackfill appends table names to an event ID. Given the result, [Feed.Follow] resumes after that event and
// also sends all rows of those tables. The followed tables are those whose events the client already receives; it
// continues to get every one. Events of the added tables start with their backfill.
//
// For each table, the client gets a [Schema] event and then the rows, interleaved with ongoing changes. A
// [Complete] event follows the last table.
//
// If the ID belongs to a snapshot that has already reached one of the tables, the error is [ErrSnapshotting].
func WithBackfill(since string, followed, added []string) (string, error) {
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
	for n, table := range slices.Concat(followed, added) {
		var ok bool
		if i.scan, ok = i.scan.including(table, n < len(followed)); !ok {
			return "", ErrSnapshotting
		}
	}
	return i.String(), nil
}
