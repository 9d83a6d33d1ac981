package undo

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// This file formats a [Result] for the operator. It queries nothing.

// Summary returns the report: the verdict, a table of all changed rows, the notes and the choices.
func (r *Result) Summary() string {
	verdict, _ := r.verdict()
	sections := []string{
		fmt.Sprintf("%s%s.\nUndo of %s, committed between %s and %s.\nCompared with the archive's newest state, transaction %d of %s.",
			strings.ToUpper(verdict[:1]), verdict[1:], r.Range(), local(r.Since), local(r.Until), r.Newest.TXID, local(r.Newest.Time)),
		r.table(),
		strings.Join(r.remarks(), "\n"),
	}
	for _, c := range r.Choices {
		sections = append(sections, c.String())
	}
	return strings.Join(withoutEmpty(sections), "\n\n") + "\n\n"
}

// Err returns an error unless the requested changes are entirely reversed once the SQL has run.
func (r *Result) Err() error {
	if verdict, complete := r.verdict(); !complete {
		return errors.New(verdict)
	}
	return nil
}

// verdict describes the result in one line. Complete refers to the selection, which may differ from the mistake.
func (r *Result) verdict() (line string, complete bool) {
	switch {
	case r.rows(conflicting) > 0:
		return fmt.Sprintf("the undo is incomplete: the SQL reverses %s, and lists %s as comments, with both versions",
			plural(r.rows(picked), "row"), plural(r.rows(conflicting), "conflict")), false
	case len(r.Earlier) > 0:
		return fmt.Sprintf("the undo may be incomplete: the SQL reverses %s, but related rows were lost before %s",
			plural(r.rows(picked), "row"), r.Range()), false
	case len(r.Warnings) > 0:
		return fmt.Sprintf("the undo is incomplete: some changes of %s cannot be reversed; see the report", r.Range()), false
	case !r.Empty:
		return fmt.Sprintf("the SQL reverses the selected changes in %s, and leaves other changes in %s",
			plural(r.rows(picked), "row"), plural(r.rows(left), "row")), true
	case r.rows(already) > 0:
		return "the selected changes are already reversed", true
	case r.rows(left) > 0:
		return fmt.Sprintf("nothing to undo in %s: no changed row is selected; the report names the flags that select them", r.Range()), false
	}
	return fmt.Sprintf("nothing to undo: %s changed no rows; find the transaction with lsnode changes --summary", r.Range()), false
}

// rows returns the number of rows in one state.
func (r *Result) rows(s state) (n int64) {
	for _, c := range r.Changes {
		if c.state == s {
			n += c.rows
		}
	}
	return n
}

var (
	stateNames     = map[state]string{picked: "reversed", already: "already reversed", conflicting: "CONFLICT", left: "left"}
	operationNames = map[operation]string{deleted: "deleted", updated: "updated", inserted: "inserted"}
	reversalVerbs  = map[operation]string{deleted: "revive", updated: "overwrite", inserted: "delete"}
)

// table lists the changes by outcome, and then the earlier losses.
func (r *Result) table() string {
	if len(r.Changes) == 0 {
		return ""
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	row := func(outcome, table, rows string, details ...string) {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", outcome, table, rows, strings.Join(details, "\n\t\t\t"))
	}
	row("OUTCOME", "TABLE", "ROWS", "DETAILS")
	for _, s := range []state{picked, already, conflicting, left} {
		for _, c := range r.Changes {
			if c.state == s {
				row(stateNames[s], c.table, fmt.Sprint(c.rows, " ", operationNames[c.op]), c.details()...)
			}
		}
	}
	for _, loss := range r.Earlier {
		row("earlier", loss.table, fmt.Sprint(loss.rows, " lost"), loss.period())
	}
	_ = w.Flush() // A strings.Builder cannot fail.
	var lines []string
	for line := range strings.Lines(b.String()) {
		lines = append(lines, strings.TrimRight(line, " \n"))
	}
	return strings.Join(lines, "\n")
}

// details returns the lines for the table's last column.
func (c Change) details() (lines []string) {
	if c.dropped && c.state == left {
		lines = append(lines, "the table stays dropped")
	} else if c.dropped {
		lines = append(lines, "creates the dropped table")
	}
	if c.flags != "" {
		effect := fmt.Sprintf("%s would %s %d", c.flags, reversalVerbs[c.op], c.rows)
		for i, op := range []operation{deleted, updated, inserted} {
			if n := []int64{c.also.Deleted, c.also.Updated, c.also.Inserted}[i]; n > 0 {
				effect += fmt.Sprintf(" and %s %d", reversalVerbs[op], n)
			}
		}
		if c.gained > 0 {
			effect += "; " + describeGain(c.gained)
		}
		lines = append(lines, effect)
	}
	var columns []string
	for _, column := range c.columns {
		count := fmt.Sprint(column.name, " ", column.rows)
		if column.overwritten > 0 {
			count += fmt.Sprintf(" (%d changed since)", column.overwritten)
		}
		columns = append(columns, count)
	}
	if len(columns) > 0 {
		lines = append(lines, "columns: "+strings.Join(columns, ", "))
	}
	return append(lines, c.reasons...)
}

func (l EarlierLoss) period() string {
	if l.points == 1 {
		return "in the restore point of " + local(l.last.Time)
	}
	return fmt.Sprintf("in %d restore points, from %s to %s", l.points, local(l.first.Time), local(l.last.Time))
}

// remarks returns the table's legend, and the facts that are not about rows.
func (r *Result) remarks() (lines []string) {
	if r.rows(left) > 0 {
		lines = append(lines, "Add the flags of left rows only if those rows were part of the mistake. --include and --column apply to every --table.")
	}
	if len(r.Earlier) > 0 {
		lines = append(lines, "Earlier rows belonged to the restored rows. They were deleted or detached shortly before, and are not back.")
	}
	if len(r.Suspended) > 0 {
		lines = append(lines, "These triggers will not run: "+strings.Join(r.Suspended, ", ")+".")
	}
	if len(r.Active) > 0 {
		lines = append(lines, "These triggers maintain a virtual table, and stay active: "+strings.Join(r.Active, ", ")+".")
	}
	return slices.Concat(lines, r.Notes, r.Warnings)
}

// String returns the condition, and below it the details and the command.
func (c Choice) String() string {
	lines := append(strings.Split(c.details, "\n"), c.command)
	return "If " + c.condition + ":\n  " + strings.Join(withoutEmpty(lines), "\n  ")
}

// describeReversal says what the selection of further rows would do, or returns "" if there are none.
func describeReversal(c Counts) string {
	var effects []string
	for i, op := range []operation{deleted, updated, inserted} {
		if n := []int64{c.Deleted, c.Updated, c.Inserted}[i]; n > 0 {
			effects = append(effects, reversalVerbs[op]+" "+plural(n, "row"))
		}
	}
	if len(effects) == 0 {
		return ""
	}
	return "In the tables that it names, this command's SQL would also " + strings.Join(effects, " and ") + "."
}

func describeGain(rows int64) string { return "the table also gained " + plural(rows, "row") }

func plural(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func local(t time.Time) string { return t.Local().Format(time.DateTime) }

func withoutEmpty(texts []string) []string {
	return slices.DeleteFunc(texts, func(s string) bool { return s == "" })
}
