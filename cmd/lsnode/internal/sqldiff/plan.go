package sqldiff

import (
	"context"
	"iter"
)

// planSchema has no column types, so that the driver converts no value.
const planSchema = `
CREATE TABLE steps(id INTEGER PRIMARY KEY, tbl, stands_in, phase, unrelated, key, leaves, about, condition, statement, fallback);
CREATE INDEX steps_in_order ON steps(tbl, stands_in);
CREATE INDEX steps_by_key ON steps(tbl, stands_in, key);
CREATE TABLE needs(needed, dependent, why);
CREATE INDEX dependents ON needs(needed);
CREATE TABLE skips(position INTEGER PRIMARY KEY, step UNIQUE, why);
CREATE TABLE notes(text);
CREATE TABLE removals(key PRIMARY KEY, step) WITHOUT ROWID;
CREATE TABLE rejections(position INTEGER PRIMARY KEY, step, why);
CREATE TABLE script(position INTEGER PRIMARY KEY, step, untested, replacement)`

// plan stores the steps and the comments of a script on disk, so that their number does not affect memory. A [step] is
// a copy of its row, and several can stand for the same row.
//
//	steps        every generated statement, and the stand-ins of [comparison.checkParents]
//	needs        which steps must be skipped if another step is
//	skips        the steps that have become comments
//	notes        the comments
//	removals     the steps that take a key away, for the current [childCheck]
//	rejections   the steps that have failed in the current phase of the dry run
//	script       the steps that have succeeded in the current attempt of the dry run, in order
type plan struct {
	*workspace
	tables   []*tableDiff // by ID; the first is nil, for the schema's steps
	lastStep int64
}

func openPlan(ctx context.Context, path string) *plan {
	return &plan{workspace: openWorkspace(ctx, path, planSchema), tables: []*tableDiff{nil}}
}

// addTable sets the ID under which the plan stores t's steps.
func (p *plan) addTable(t *tableDiff) {
	t.id = len(p.tables)
	p.tables = append(p.tables, t)
}

// tableID returns 0 for nil, which stands for the schema.
func tableID(t *tableDiff) int {
	if t == nil {
		return 0
	}
	return t.id
}

// add stores a new step, and sets its ID.
func (p *plan) add(s *step) {
	p.lastStep++
	s.id = p.lastStep
	p.exec("INSERT INTO steps VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", s.id, tableID(s.of), s.standsIn(), s.phase, s.unrelated,
		encodeValues(s.key), encodeValues(s.leaves), s.about, s.match, s.sql, s.fallback)
}

// useFallback replaces a step's statement with its alternative.
func (p *plan) useFallback(s *step) {
	s.sql = s.fallback
	s.fallback = ""
	p.exec("UPDATE steps SET statement = fallback, fallback = '' WHERE id = ?", s.id)
}

// selectSteps starts a query for a [stepRow]. The caller may add columns.
const selectSteps = "SELECT id, tbl, phase, unrelated, steps.key, leaves, about, condition, statement, fallback"

// stepRow receives the columns of selectSteps.
type stepRow struct {
	plain       step // the fields that need no decoding
	table       int
	key, leaves []byte
}

// fields returns the pointers for the columns of selectSteps, followed by more.
func (r *stepRow) fields(more ...any) []any {
	s := &r.plain
	return append([]any{&s.id, &r.table, &s.phase, &s.unrelated, &r.key, &r.leaves, &s.about, &s.match, &s.sql, &s.fallback}, more...)
}

func (p *plan) decode(r *stepRow) *step {
	s := r.plain
	s.of = p.tables[r.table]
	s.key = decodeValues(r.key)
	for _, name := range decodeValues(r.leaves) {
		s.leaves = append(s.leaves, name.(string))
	}
	return &s
}

// find returns the first step of the query that continues with the given FROM clause, or nil.
func (p *plan) find(from string, args ...any) *step {
	var row stepRow
	if !p.first(row.fields(), selectSteps+" "+from, args...) {
		return nil
	}
	return p.decode(&row)
}

// each yields the steps of the query that continues with the given FROM clause.
func (p *plan) each(from string, args ...any) iter.Seq[*step] {
	return func(yield func(*step) bool) {
		var row stepRow
		for range p.rows(row.fields(), selectSteps+" "+from, args...) {
			if !yield(p.decode(&row)) {
				return
			}
		}
	}
}

// stepOf returns the step for the row with the given key, or nil. The table's comparison must be complete.
func (p *plan) stepOf(t *tableDiff, key []any) *step {
	if t.statements == 0 {
		return nil
	}
	return p.find("FROM steps WHERE tbl = ? AND stands_in = 0 AND key = ?", t.id, encodeValues(key))
}

// standInOf returns the stand-in for the row with the given key, or nil.
func (p *plan) standInOf(t *tableDiff, key []any) *step {
	return p.find("FROM steps WHERE tbl = ? AND stands_in = 1 AND key = ?", t.id, encodeValues(key))
}

// all yields every step and stand-in, including those that the loop adds.
func (p *plan) all() iter.Seq[*step] {
	return func(yield func(*step) bool) {
		for done := int64(0); done < p.lastStep && p.usable(); {
			last := p.lastStep
			for s := range p.each("FROM steps WHERE id > ? AND id <= ? ORDER BY id", done, last) {
				if !yield(s) {
					return
				}
			}
			done = last
		}
	}
}

const (
	ofTable    = "FROM steps WHERE tbl = ? AND stands_in = 0"
	notSkipped = " AND NOT EXISTS(SELECT 1 FROM skips WHERE step = +id)"
)

// changesOfExistingRows yields the deletes and updates of a table, even if they are skipped.
func (p *plan) changesOfExistingRows(t *tableDiff) iter.Seq[*step] {
	return p.each(ofTable+" AND phase IN (?, ?) ORDER BY id", t.id, deletes, updates)
}

// changesExistingRows reports whether [plan.changesOfExistingRows] yields a step.
func (p *plan) changesExistingRows(t *tableDiff) bool {
	return p.number("SELECT 1 "+ofTable+" AND phase IN (?, ?)", t.id, deletes, updates) == 1
}

// remaining yields the steps of a table in one phase that are not skipped.
func (p *plan) remaining(t *tableDiff, phase int) iter.Seq[*step] {
	return p.each(ofTable+" AND phase = ?"+notSkipped+" ORDER BY id", tableID(t), phase)
}

// hasRemaining reports whether a table has a step that is not skipped.
func (p *plan) hasRemaining(t *tableDiff) bool {
	return p.number("SELECT 1 "+ofTable+notSkipped, tableID(t)) == 1
}

func (p *plan) isSkipped(s *step) bool {
	return p.number("SELECT 1 FROM skips WHERE step = ?", s.id) == 1
}

// addDependent records that s must be skipped, for the given reason, if needed is.
func (p *plan) addDependent(needed, s *step, why string) {
	p.exec("INSERT INTO needs VALUES(?, ?, ?)", needed.id, s.id, why)
}

// skip marks a step as skipped, and also the steps that need it, directly or not. It calls onSkip once for each step
// that was not skipped before. The new rows of the table skips are the queue of that search.
func (p *plan) skip(first *step, why string, onSkip func(s *step, why string)) {
	position := p.number("SELECT ifnull(max(position), 0) + 1 FROM skips")
	p.exec("INSERT OR IGNORE INTO skips(step, why) VALUES(?, ?)", first.id, why)
	var row stepRow
	for ; p.first(row.fields(&why), selectSteps+", why FROM skips JOIN steps ON id = step WHERE position = ?", position); position++ {
		s := p.decode(&row)
		p.exec("INSERT OR IGNORE INTO skips(step, why) SELECT dependent, why FROM needs WHERE needed = ? ORDER BY rowid", s.id)
		onSkip(s, why)
	}
}

func (p *plan) addNote(text string) { p.exec("INSERT INTO notes VALUES(?)", text) }

func (p *plan) notes() iter.Seq[string] {
	return func(yield func(string) bool) {
		var text string
		for range p.rows([]any{&text}, "SELECT text FROM notes ORDER BY rowid") {
			if !yield(text) {
				return
			}
		}
	}
}

func (p *plan) clearRemovals() { p.exec("DELETE FROM removals") }

// addRemoval records that s takes its key away from the parent that has the given key in the current database.
func (p *plan) addRemoval(key []any, s *step) {
	p.exec("REPLACE INTO removals VALUES(?, ?)", encodeValues(key), s.id)
}

func (p *plan) hasRemovals() bool { return p.number("SELECT 1 FROM removals") == 1 }

// removalOf returns the step that [plan.addRemoval] has recorded for a key, or nil.
func (p *plan) removalOf(key []any) *step {
	id := p.number("SELECT step FROM removals WHERE key = ?", encodeValues(key))
	if id == 0 {
		return nil
	}
	return p.find("FROM steps WHERE id = ?", id)
}
