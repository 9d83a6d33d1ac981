package undo

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/internal/replay"
	"github.com/lsnode/lsnode/node/internal/sqlscript"
	"github.com/lsnode/lsnode/walstream"
)

// Result is the generated SQL, and an account of it.
type Result struct {
	First, Last  walstream.TXID // the reversed transactions
	Since, Until time.Time      // they were committed in this period
	Newest       replay.Point   // the state for which the SQL was generated
	Tables       []Table
	Empty        bool          // there is no statement
	Time         time.Duration // a sufficient time limit for the transaction
	Suspended    []string      // triggers that do not run
	Active       []string      // triggers that run, because they maintain a virtual table
	Notes        []string
	Warnings     []string // parts of the mistake that are not undone, apart from conflicts

	startedEarlier    bool // related rows were deleted before First
	conflicts, script replay.TempFile
}

// Table accounts for every row of one table that the transactions changed.
type Table struct {
	Name                               string
	Recreated                          bool
	Reversed, Already, Left, Conflicts Counts
	Reasons                            []string // of the conflicts
}

// Counts are numbers of rows, by what the transactions did to them.
type Counts struct{ Deleted, Updated, Inserted int64 }

// Total returns the number of rows.
func (c Counts) Total() int64 { return c.Deleted + c.Updated + c.Inserted }

// String returns a phrase such as "2 deleted rows, 1 updated row".
func (c Counts) String() string {
	var parts []string
	for i, n := range []int64{c.Deleted, c.Updated, c.Inserted} {
		kind := []string{"deleted", "updated", "inserted"}[i]
		if n == 1 {
			parts = append(parts, "1 "+kind+" row")
		} else if n > 1 {
			parts = append(parts, fmt.Sprintf("%d %s rows", n, kind))
		}
	}
	return strings.Join(parts, ", ")
}

func (j *job) countByOp(t *table, which condition) (c Counts) {
	counts := fmt.Sprintf("SELECT count(*) FILTER (WHERE %s), count(*) FILTER (WHERE %s), count(*) FILTER (WHERE %s)",
		was(deleted), was(updated), was(inserted))
	j.db.each(counts+t.where(which), func(row []any) { c = Counts{row[0].(int64), row[1].(int64), row[2].(int64)} })
	return c
}

// report counts the entries and lists the conflicts.
func (j *job) report() {
	r := j.result
	out := sqlscript.NewWriter(r.conflicts)
	for _, t := range j.touched() {
		account := Table{Name: t.def.Name, Recreated: t.selected && len(t.recreate) > 0,
			Reversed: j.countByOp(t, is(picked)), Already: j.countByOp(t, is(already)),
			Left: j.countByOp(t, is(left)), Conflicts: j.countByOp(t, is(conflicting))}
		j.db.each("SELECT DISTINCT why"+t.where(is(conflicting)), func(row []any) {
			account.Reasons = append(account.Reasons, text(row[0]))
		})
		for _, why := range account.Reasons {
			j.listConflicts(out, t, why)
		}
		j.adviseOnReusedIDs(t, account)
		j.adviseOnLastValues(t)
		if !t.selected && len(t.recreate) > 0 {
			r.Notes = append(r.Notes, "Table "+t.quoted()+" stays dropped.")
		}
		r.Tables = append(r.Tables, account)
	}
	for _, t := range j.tables {
		if t.selected || j.chose(t) {
			r.Warnings = append(r.Warnings, t.warnings...)
		}
		if t.selected || t.migrated {
			r.Notes = append(r.Notes, t.notes...)
		}
	}
	for _, v := range j.virtual {
		j.reportVirtual(v)
	}
	j.adviseColumns()
	j.adviseTables()
	j.db.fail(out.Flush())
}

// rivalKey returns the columns that identify the other row of a conflict: those of the violated UNIQUE constraint if
// SQLite names them, or else the key.
func (t *table) rivalKey(why string) (key []*column) {
	names, unique := strings.CutPrefix(why, "UNIQUE constraint failed: ")
	for name := range strings.SplitSeq(names, ", ") {
		i := t.index(strings.TrimPrefix(name, t.def.Name+"."))
		if !unique || i < 0 {
			return t.key()
		}
		key = append(key, t.columns[i])
	}
	return key
}

// listConflicts writes the conflicts that have one reason, each with both versions.
func (j *job) listConflicts(out *sqlscript.Writer, t *table, why string) {
	now := t.writable()
	then := slices.DeleteFunc(slices.Concat(now, t.removed), func(c *column) bool { return c.late })
	rival := "0 FROM " + t.entries + " AS e"
	if t.present() {
		rival = fmt.Sprintf("%s, %s FROM %s AS e LEFT JOIN main.%s AS n ON %s",
			every(t.key(), notNull(current)), list(now, untyped(current)), t.entries, t.quoted(), every(t.rivalKey(why), equal(current, untyped(before))))
	}
	thenNames := list(then, columnName)
	nowNames := list(now, columnName)
	query := fmt.Sprintf("SELECT e.op, %s, %s WHERE %s AND e.why = ? ORDER BY e.id", list(then, before), rival, is(conflicting))
	j.db.each(query, func(row []any) {
		label := map[operation]string{deleted: "deleted", updated: "before the update", inserted: "inserted"}[operation(text(row[0]))]
		out.Comment("CONFLICT in %s: %s\n  %s: (%s) VALUES %s", t.quoted(), why, label, thenNames, literals(row[1:1+len(then)]))
		if rest := row[1+len(then):]; rest[0] == int64(1) {
			out.Comment("  now: (%s) VALUES %s", nowNames, literals(rest[1:]))
		} else {
			out.Comment("  now: no row has this key")
		}
	}, why)
}

func (r *Result) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// Range names the reversed transactions.
func (r *Result) Range() string {
	if r.First == r.Last {
		return fmt.Sprintf("transaction %d", r.Last)
	}
	return fmt.Sprintf("transactions %d-%d", r.First, r.Last)
}

// Summary describes what the SQL reverses and what it leaves.
func (r *Result) Summary() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	local := func(t time.Time) string { return t.Local().Format(time.DateTime) }
	line("Undo of %s, committed between %s and %s.", r.Range(), local(r.Since), local(r.Until))
	line("Compared with the archive's newest state, transaction %d of %s.", r.Newest.TXID, local(r.Newest.Time))
	for _, t := range r.Tables {
		if t.Recreated {
			line("  %s: creates the dropped table", t.Name)
		}
		for i, c := range []Counts{t.Reversed, t.Already, t.Left, t.Conflicts} {
			if c.Total() > 0 {
				line("  %s: %s %s", t.Name, []string{"reverses", "already reversed:", "leaves", "CONFLICT for"}[i], c)
			}
		}
		for _, why := range t.Reasons {
			line("    %s", why)
		}
	}
	if len(r.Suspended) > 0 {
		line("These triggers will not run: %s.", strings.Join(r.Suspended, ", "))
	}
	if len(r.Active) > 0 {
		line("These triggers maintain a virtual table, and stay active: %s.", strings.Join(r.Active, ", "))
	}
	for _, note := range slices.Concat(r.Notes, r.Warnings) {
		line("%s", note)
	}
	return b.String()
}

// Err returns an error unless the requested changes are entirely reversed once the SQL has run.
func (r *Result) Err() error {
	var conflicts, already, left int64
	for _, t := range r.Tables {
		conflicts += t.Conflicts.Total()
		already += t.Already.Total()
		left += t.Left.Total()
	}
	switch {
	case conflicts > 0:
		return fmt.Errorf("the undo is incomplete: the output lists conflicts (%d) as comments, and does not reverse those rows", conflicts)
	case r.startedEarlier:
		return fmt.Errorf("the undo may be incomplete: related rows were lost before %s; see above for the wider range", r.Range())
	case len(r.Warnings) > 0:
		return fmt.Errorf("the undo is incomplete: some changes of %s cannot be reversed; see above", r.Range())
	case !r.Empty || already > 0:
		return nil
	case left > 0:
		return fmt.Errorf("nothing to undo in %s: check --table and --column, and pass --include updates or --include inserts to reverse those", r.Range())
	}
	return fmt.Errorf("nothing to undo: %s changed no rows; find the transaction with lsnode changes --summary", r.Range())
}

// Print writes the summary, the given advice and the conflicts as comments, and then the transaction.
func (r *Result) Print(w io.Writer, advice string) error {
	out := sqlscript.NewWriter(w)
	out.Comment("%s%s", r.Summary(), advice)
	if !r.Empty {
		out.Comment("%s", omitAdvice)
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, err := io.Copy(w, io.MultiReader(io.NewSectionReader(r.conflicts, 0, math.MaxInt64), io.NewSectionReader(r.script, 0, math.MaxInt64)))
	return err
}

// Close releases the temporary files that hold the SQL.
func (r *Result) Close() {
	// Nothing is lost if closing a temporary file fails.
	_ = r.conflicts.Close()
	_ = r.script.Close()
}
