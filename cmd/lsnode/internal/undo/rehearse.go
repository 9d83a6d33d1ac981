package undo

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// rehearsal writes the script once, and runs its statements in a transaction that is rolled back.
type rehearsal struct {
	*job
	script
	written  []*table
	rejected map[rejection][]int64 // IDs of entries
	objects  int                   // size of the schema at this point of the script
	done     int64
	all      int64
	skipped  []string // warnings about indexes and triggers that cannot be created again
	notes    []string
}

type rejection struct {
	table *table
	why   string
}

// rehearse repeats the rehearsal until no row is rejected.
func (j *job) rehearse() {
	// The rehearsal runs no trigger, because one may need a module or function that only the application has.
	for _, o := range j.schema {
		if o.Kind == "trigger" {
			j.db.exec("DROP TRIGGER main." + sqltext.QuoteName(o.Name))
		}
	}
	for j.db.err == nil {
		j.spreadConflicts()
		file := j.result.script
		j.db.fail(file.Truncate(0))
		out := sqlscript.NewWriter(io.NewOffsetWriter(file, 0))
		r := &rehearsal{job: j, rejected: map[rejection][]int64{}}
		began := time.Now()
		j.db.exec("BEGIN")
		r.run(out)
		j.db.exec("ROLLBACK")
		if len(r.rejected) == 0 {
			j.result.Warnings = append(j.result.Warnings, r.skipped...)
			j.result.Notes = append(j.result.Notes, r.notes...)
			j.result.Time = timeLimit(time.Since(began), out.Size())
			j.result.Longest = out.Longest()
			return
		}
		j.db.exec("BEGIN")
		for key, ids := range r.rejected {
			for _, id := range ids {
				j.db.repeat("UPDATE "+key.table.entries+" SET state = ?, why = ? WHERE id = ?", conflicting, key.why, id)
			}
		}
		j.db.exec("COMMIT")
	}
}

// timeLimit returns a generous limit for the script: the primary may be slower than this host, and behind a slow link.
func timeLimit(rehearsal time.Duration, bytes int64) time.Duration {
	const bytesPerSecond = 200_000
	needed := 10*rehearsal + time.Duration(bytes/bytesPerSecond)*time.Second
	return min(needed.Round(time.Minute)+time.Minute, time.Hour)
}

func (r *rehearsal) run(out *sqlscript.Writer) {
	for _, t := range r.parentsFirst(r.selected()) {
		if n := r.count(t, is(picked)); n > 0 || len(t.recreate) > 0 {
			r.written = append(r.written, t)
			r.all += n
		}
	}
	r.result.Suspended = nil
	r.result.Active = nil
	if r.result.Empty = len(r.written) == 0; r.result.Empty {
		return
	}
	r.Transaction = out.Begin(sqlscript.Options{Name: "undo", Command: "lsnode undo"})
	suspended := r.prepareSchema()
	r.reverseRows()
	r.completeSchema(suspended)
	r.notes = append(r.notes, r.adviseReindex(r.written)...)
	r.checkForeignKeys()
	r.db.fail(r.Commit())
}

// prepareSchema checks the schema, creates the dropped tables, and drops the triggers that must not run, which it
// returns.
func (r *rehearsal) prepareSchema() (suspended []object) {
	r.objects = len(r.schema)
	r.checkObjects()
	for _, o := range r.schema {
		child := slices.ContainsFunc(r.written, func(t *table) bool { return o.Kind == "table" && mentions(o.SQL, t.def.Name) })
		if r.writes(o.Table) || child {
			r.CheckSchema("count(*) = 1 FROM sqlite_schema WHERE sql = " + sqlscript.Literal(o.SQL))
		}
	}
	plan := r.triggers.Plan(r.writes)
	r.notes = plan.Warnings
	for _, o := range plan.Active {
		if !r.triggers.MaintainsVirtual(o) {
			r.checkPrintable(o.SQL)
		}
		r.result.Active = append(r.result.Active, o.Name)
	}
	for _, o := range plan.Suspended {
		r.result.Suspended = append(r.result.Suspended, o.Name)
		r.define("DROP TRIGGER "+sqltext.QuoteName(o.Name), -1)
	}
	for _, t := range r.written {
		if t.dropped {
			r.define(t.def.SQL, 1)
		}
	}
	return plan.Suspended
}

// writes reports whether the script writes a table.
func (r *rehearsal) writes(name string) bool {
	return slices.ContainsFunc(r.written, func(t *table) bool { return sameName(t.def.Name, name) })
}

// usesVirtual reports whether a trigger may read or write one of some virtual tables, and so would fail without it.
func usesVirtual(trigger object, among []object) bool {
	return slices.ContainsFunc(among, func(v object) bool { return v.Virtual() && mentions(trigger.SQL, v.Name) })
}

// completeSchema creates the suspended triggers again, and the indexes and triggers of dropped tables.
func (r *rehearsal) completeSchema(suspended []object) {
	for _, o := range suspended {
		r.define(o.SQL, 1)
	}
	missing := slices.DeleteFunc(slices.Clone(r.lost), r.exists)
	for _, t := range r.written {
		for _, o := range t.recreate {
			var err error
			switch {
			case o.Kind == "table":
				continue
			case r.exists(o):
				err = errors.New("its name is taken")
			case usesVirtual(o, missing):
				err = errors.New("it needs a dropped virtual table")
			default:
				_, err = r.db.try(o.SQL)
			}
			if err != nil {
				r.skipped = append(r.skipped, fmt.Sprintf("The %s %s is not created again: %v.\n  %s;", o.Kind, sqltext.QuoteName(o.Name), err, o.SQL))
				continue
			}
			if o.Kind == "trigger" {
				r.result.Suspended = append(r.result.Suspended, o.Name)
			}
			r.define(o.SQL, 1)
		}
	}
}

// define writes a statement that changes the number of objects in the schema.
func (r *rehearsal) define(sql string, added int) {
	r.write(sql)
	r.objects += added
	r.checkObjects()
}

// write adds a statement that contains the application's names or definitions.
func (r *rehearsal) write(sql string) {
	r.checkPrintable(sql)
	r.Statement(sql)
}

func (r *rehearsal) checkPrintable(sql string) {
	if _, rest := sqltext.Cut(sql); !sqlscript.SafeToPrint(sql) || !sqltext.IsEmpty(rest) {
		r.db.fail(fmt.Errorf("the schema has control characters or extra statements, in %.80q; use lsnode restore and copy the rows", sql))
	}
}

func (r *rehearsal) checkObjects() {
	r.CheckSchema(fmt.Sprintf("count(*) = %d %s", r.objects, userObjects))
}

// checkForeignKeys makes the script fail if it leaves more orphans than the rehearsal did.
func (r *rehearsal) checkForeignKeys() {
	for _, l := range r.links {
		removes := slices.Contains(r.written, l.parent) && !l.child.dropped && r.has(l.parent, all(is(picked), not(was(deleted))))
		parentExists := !l.parent.dropped || slices.Contains(r.written, l.parent)
		if !parentExists || !removes && !slices.Contains(r.written, l.child) {
			continue
		}
		key := l.foreignKey()
		r.CheckOrphans(key, r.db.number(key.CountOrphans()))
	}
}

// reverseRows writes the rows in the order in which an application would, because an active trigger may read a row's
// parent. Within a table, deletes and updates precede inserts, to free keys and unique values.
func (r *rehearsal) reverseRows() {
	for _, t := range slices.Backward(r.written) {
		r.reverse(t, inserted)
	}
	for _, t := range r.written {
		r.reverse(t, updated)
		r.rejectReferenced(t)
		r.reverse(t, deleted)
	}
	for _, t := range r.tables {
		if !slices.Contains(r.written, t) {
			r.rejectReferenced(t)
		}
	}
	for _, l := range r.links {
		r.rejectWhere(l.child, "it refers to a missing row of "+l.parent.quoted(), l.orphaned())
	}
}

// rejectReferenced rejects the removal of keys that rows of the child table refer to.
func (r *rehearsal) rejectReferenced(child *table) {
	for _, l := range r.links {
		if l.child == child {
			r.rejectWhere(l.parent, l.whyReferenced(), l.stillReferenced())
		}
	}
}

// reverse reverses t's picked entries of one kind.
func (r *rehearsal) reverse(t *table, op operation) {
	if !r.has(t, all(is(picked), was(op))) {
		return
	}
	r.counting(t, op, func() {
		hasRowid := notNull(before)(t.rowid)
		r.reverseEntries(t, op, hasRowid)
		if t.renumbers { // These rows come last, so that they take no other row's rowid.
			r.reverseEntries(t, op, not(hasRowid))
		}
	})
}

func (r *rehearsal) reverseEntries(t *table, op operation, which condition) {
	columns := t.writable()
	if op == deleted {
		columns = t.restorable()
		if t.keepsRowids {
			columns = slices.Insert(columns, 0, t.rowid)
		}
	}
	values := list(columns, before)
	if op == updated {
		values += ", " + list(columns, after)
	}
	var b batch
	r.db.each("SELECT id, "+values+t.where(all(is(picked), was(op), which))+" ORDER BY id", func(row []any) {
		involved, tuple := t.tuple(op, columns, row[1:1+len(columns)], row[1+len(columns):])
		if len(b.ids) == batchRows || b.bytes+len(tuple) > batchBytes || !slices.Equal(involved, b.columns) {
			r.runBatch(b)
			b = batch{table: t, op: op, columns: involved}
		}
		b.ids = append(b.ids, row[0].(int64))
		b.tuples = append(b.tuples, tuple)
		b.bytes += len(tuple)
	})
	r.runBatch(b)
}

// runBatch runs and writes a batch. If SQLite rejects it, runBatch tries its rows one by one.
func (r *rehearsal) runBatch(b batch) {
	if len(b.ids) == 0 || r.db.err != nil {
		return
	}
	if b.bytes > hugeBatchBytes { // SQLite makes several copies of a literal, and cannot reuse the memory of Go's garbage.
		debug.FreeOSMemory()
	}
	n, err := r.db.try(b.sql("1"))
	cause, _ := errors.AsType[sqlite3.Error](err)
	switch {
	case err == nil && n == int64(len(b.ids)):
		r.write(b.sql(r.Passed()))
		// An INSERT fails as a whole, unless a trigger skips rows. Without a count, the reviewer can remove rows.
		if b.op == deleted && len(r.result.Active) == 0 {
			r.CheckRows("changed > 0 FROM lsnode_passed")
		} else {
			r.CheckRows(fmt.Sprintf("changed = %d FROM lsnode_passed", n))
		}
	case err == nil:
		r.reject(b.table, "SQL cannot match a value of this or a nearby row exactly", b.ids...)
	case !slices.Contains([]sqlite3.ErrNo{sqlite3.ErrConstraint, sqlite3.ErrError, sqlite3.ErrMismatch, sqlite3.ErrTooBig}, cause.Code):
		r.db.fail(err)
	case len(b.ids) == 1:
		r.reject(b.table, err.Error(), b.ids...)
	default:
		for i := range b.ids {
			r.runBatch(batch{table: b.table, op: b.op, columns: b.columns, ids: b.ids[i : i+1], tuples: b.tuples[i : i+1]})
		}
		return
	}
	if r.done += int64(len(b.ids)); r.Checked != nil {
		r.Checked(r.done, r.all)
	}
}

func (r *rehearsal) reject(t *table, why string, ids ...int64) {
	key := rejection{t, why}
	r.rejected[key] = append(r.rejected[key], ids...)
}

// rejectWhere rejects the picked entries that meet a condition. After another rejection it waits for the next
// rehearsal, because the condition may be only a consequence.
func (r *rehearsal) rejectWhere(t *table, why string, c condition) {
	if len(r.rejected) == 0 && slices.Contains(r.written, t) {
		r.db.each("SELECT id"+t.where(all(is(picked), c)), func(row []any) { r.reject(t, why, row[0].(int64)) })
	}
}
