package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// recorder turns the events of a replay into entries.
type recorder struct {
	*job
	player  *replay.Player
	byName  map[string]*table // by folded name, including dropped tables
	later   bool              // the replay has passed the mistake
	watched map[*table]bool   // tables whose later deletes matter: their rows may return, or a touched table may refer to them
	dropped []*table          // tables dropped in the current restore point

	// highestDeleted has the highest ID that the mistake deleted, for each table whose key is one column.
	highestDeleted map[*table]int64
	// oldIDInserted has the tables in which a row got an ID up to that one, during or after the mistake.
	oldIDInserted map[*table]bool
	// oldIDVacated has those that have then lost a row with such an ID in the current restore point.
	oldIDVacated map[*table]bool
}

// record replays the mistake and everything after it.
func (j *job) record(player *replay.Player, timeline *replay.Timeline) error {
	r := &recorder{job: j, player: player, byName: map[string]*table{}, watched: map[*table]bool{},
		highestDeleted: map[*table]int64{}, oldIDInserted: map[*table]bool{}, oldIDVacated: map[*table]bool{}}
	for _, def := range player.Tables() {
		r.add(def)
	}
	encoding := r.readSchema()
	counters := r.readCounters()
	// SQLite attaches only databases with the same encoding.
	j.db.exec("PRAGMA encoding=" + sqltext.QuoteString(encoding) + "; PRAGMA journal_mode=OFF; BEGIN")
	visitor := replay.Visitor{Event: r.event, Done: r.done}
	j.result.Since = player.At.Time
	if err := player.Play(j.db.ctx, j.result.Last, visitor); err != nil {
		return err
	}
	j.result.Until = player.At.Time
	r.later = true
	r.findResets(counters)
	r.watch()
	if err := player.Play(j.db.ctx, timeline.Last(), visitor); err != nil {
		return err
	}
	j.result.Newest = player.At
	j.db.exec("COMMIT")
	return j.db.err
}

// watch decides which changes after the mistake are recorded.
func (r *recorder) watch() {
	for _, child := range r.touched() {
		_, references, _ := strings.Cut(sqltext.Fold(child.def.SQL), "references")
		mayBeSelected := r.mayBeAsked(child) || references != ""
		if mayBeSelected && r.has(child, was(deleted)) {
			r.watched[child] = true
			if key := child.key(); len(key) == 1 && !child.keyless() {
				deletedIDs := child.where(all(was(deleted), every(key, isInteger(before))))
				r.highestDeleted[child] = r.db.number("SELECT ifnull(max(" + list(key, before) + "), 0)" + deletedIDs)
				hasOldID := conditionf("%s <= %d", list(key, before), r.highestDeleted[child])
				r.oldIDInserted[child] = child.open && r.has(child, all(was(inserted), hasOldID))
			}
		}
		for _, t := range r.tables {
			r.watched[t] = r.watched[t] || strings.Contains(references, sqltext.Fold(t.def.Name)) || mentions(references, t.def.Name)
		}
	}
}

// mayBeAsked reports whether the user's choice of tables includes t, or an unknown name that t may get later.
func (j *job) mayBeAsked(t *table) bool {
	return len(j.Tables) == 0 || slices.ContainsFunc(j.Tables, func(name string) bool {
		return t.named(name) || !slices.ContainsFunc(j.tables, func(other *table) bool { return other.named(name) })
	})
}

func (r *recorder) event(_ replay.Point, e rows.Event) error {
	t := r.byName[sqltext.Fold(e.Table.Name)]
	switch {
	case e.Op == rows.TableCreated || e.Op == rows.TableAltered || e.Op == rows.TableDropped:
		r.schemaEvent(t, e)
	case e.Op == rows.Renumbered:
		t.doubt = renumbered
	case e.Table.Internal:
		t.touched = t.touched || !r.later && r.includes(e.Op)
	default:
		t.observe(e)
		if r.later {
			r.laterRow(t, e)
		} else {
			r.mistakenRow(t, e)
		}
	}
	return r.db.err
}

// entryQueries are the statements that record a table's rows. Parameter 1 is the row's key, and the values follow.
type entryQueries struct {
	add           string // its last parameter is the operation
	addLater      string // like add, followed by the restore point
	update        string // adds an update, or combines it with the row's earlier updates
	amendInsert   string // replaces the values of an inserted row
	cancelInsert  string // notes that an inserted row was deleted
	deleteUpdated string // turns an update into a delete
	noteUpdate    string // notes a later update of the column whose tag is parameter 2
}

// prepare creates the table for t's entries if necessary, and returns its statements.
func (r *recorder) prepare(t *table) *entryQueries {
	if t.queries != nil {
		return t.queries
	}
	if t.entries == "" {
		r.createEntries(t)
	}
	columns := append([]*column{t.rowid}, t.columns...)
	fields := list(columns, beforeField)
	values := list(columns, parameter)
	amend := func(op operation, assignments string) string {
		return fmt.Sprintf("UPDATE %s AS e SET %s WHERE live = ?1 AND %s", t.entries, assignments, was(op))
	}
	// A column whose updates are reversed keeps its first value. In another column only a nulled key can return, and
	// needs the value that the last update replaced.
	keepsFirst := func(c *column) condition { return when(c != t.rowid && r.reversesColumn(c)) }
	newBefore := func(c *column) string { return "excluded." + beforeField(c) }
	newAfter := func(c *column) string { return "excluded." + afterField(c) }
	lastReplaced := choose(same(newBefore, newAfter), before, newBefore)
	t.queries = &entryQueries{
		add:      fmt.Sprintf("INSERT INTO %s(live, %s, op) VALUES(?, %s, ?)", t.entries, fields, values),
		addLater: fmt.Sprintf("INSERT INTO %s(live, %s, op, txid) VALUES(?, %s, ?, ?)", t.entries, fields, values),
		update: fmt.Sprintf("INSERT INTO %s AS e(live, %s, %s, op) VALUES(?, %s, %[4]s, '%s') "+
			"ON CONFLICT(live, op) WHERE live NOT NULL DO UPDATE SET %s, %s", t.entries, fields, list(columns, afterField), values, updated,
			assign(columns, beforeField, choose(keepsFirst, before, lastReplaced)), assign(columns, afterField, newAfter)),
		amendInsert:  amend(inserted, "live = ?1, "+assign(columns, beforeField, parameter)),
		cancelInsert: amend(inserted, "live = NULL"),
		deleteUpdated: amend(updated, fmt.Sprintf("op = '%s', live = nullif(live, ?1), %s, %s", deleted,
			assign(columns, beforeField, choose(keepsFirst, before, parameter)), assign(columns, afterField, before))),
		noteUpdate: amend(updated, "since = since || ?2") + " AND NOT instr(since, ?2)",
	}
	return t.queries
}

// arguments returns the parameters of an entry's statement.
func arguments(key any, rowid int64, versions ...[]rows.Value) []any {
	const extra = 2 // room for the operation and the restore point
	args := append(make([]any, 0, 1+len(versions)*(1+len(versions[0]))+extra), key)
	for _, row := range versions {
		args = append(args, rowid)
		for _, v := range row {
			args = append(args, driverValue(v))
		}
	}
	return args
}

// mistakenRow records a change, and combines it with earlier changes to the row that are also to be reversed.
func (r *recorder) mistakenRow(t *table, e rows.Event) {
	q := r.prepare(t)
	t.touched = true
	if e.Op != rows.Delete {
		key := []byte(e.Table.Key(e.Rowid, e.After))
		if e.Op == rows.Create {
			t.gained++
			r.db.repeat(q.add, append(arguments(key, e.Rowid, e.After), string(inserted))...)
		} else if !r.Inserts || r.db.repeat(q.amendInsert, arguments(key, e.Rowid, e.After)...) == 0 {
			r.db.repeat(q.update, arguments(key, e.Rowid, e.Before, e.After)...)
		}
		t.open = true
		return
	}
	recorded := false
	if t.open {
		key := []byte(e.Table.Key(e.Rowid, e.Before))
		cancelsInsert := r.Inserts && r.db.repeat(q.cancelInsert, key) > 0
		recorded = cancelsInsert || r.db.repeat(q.deleteUpdated, arguments(key, e.Rowid, e.Before)...) > 0
		r.db.repeat("DELETE FROM "+t.entries+" WHERE live = ?", key)
	}
	if !recorded {
		r.db.repeat(q.add, append(arguments(nil, e.Rowid, e.Before), string(deleted))...)
	}
}

// laterRow records the changes after the mistake that the newest state may not show. A column can return to the same
// value, and a deleted row's key can go to another row.
func (r *recorder) laterRow(t *table, e rows.Event) {
	for i, c := range t.columns {
		if t.open && e.Op == rows.Update && !e.Before[i].Equal(e.After[i]) {
			r.db.repeat(r.prepare(t).noteUpdate, []byte(e.Table.Key(e.Rowid, e.After)), tag(c))
		}
	}
	r.followOldIDs(t, e)
	if e.Op != rows.Delete {
		return
	}
	if t.open {
		r.db.repeat("UPDATE "+t.entries+" SET live = NULL WHERE live = ?", []byte(e.Table.Key(e.Rowid, e.Before)))
	}
	if r.watched[t] {
		r.addLater(t, deletedLater, e.Rowid, e.Before)
	}
}

// followOldIDs records the later inserts that take an old ID, or that may move a row from an old ID to a higher one.
// A restore point reports the delete of such a move before its insert: events are in rowid order if the key is the
// rowid, and otherwise deletes come first.
func (r *recorder) followOldIDs(t *table, e rows.Event) {
	highest, ok := r.highestDeleted[t]
	if !ok || t.keyless() {
		return
	}
	hasOldID := func(row []rows.Value) bool {
		id := row[t.def.Primary[0]]
		return id.Kind == rows.Integer && id.Int <= highest
	}
	switch {
	case e.Op == rows.Create && hasOldID(e.After):
		r.oldIDInserted[t] = true
		if !t.reusesIDs() { // Otherwise the ID is no evidence that the old row came back.
			r.addLater(t, insertedLater, e.Rowid, e.After)
		}
	case e.Op == rows.Delete && hasOldID(e.Before) && r.oldIDInserted[t]:
		r.oldIDVacated[t] = true
	case e.Op == rows.Create && r.oldIDVacated[t]:
		r.addLater(t, maybeMovedLater, e.Rowid, e.After)
	}
}

// addLater records an insert or delete after the mistake, with its restore point.
func (r *recorder) addLater(t *table, op operation, rowid int64, row []rows.Value) {
	r.db.repeat(r.prepare(t).addLater, append(arguments(nil, rowid, row), string(op), int64(r.player.At.First))...)
}
