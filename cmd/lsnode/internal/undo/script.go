package undo

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// script writes the transaction. Every statement that changes rows requires the earlier checks to have passed, and is
// followed by a check of its own.
type script struct{ *sqlscript.Transaction }

// counting counts the rows that the statements of write change, for their checks. SQLite's changes() would not do,
// because a full-text index overwrites it when the next statement starts.
func (s *script) counting(t *table, op operation, write func()) {
	count := "changed = changed + 1"
	if op == updated { // An active trigger may update the row again, for example to set a timestamp.
		key := strings.Join(perColumn(t.key(), asLiteral(rowAs("old"))), " || ',' || ")
		count += ", last_key = " + key + " WHERE last_key IS NOT " + key
	}
	s.Statement(fmt.Sprintf("\nCREATE TEMP TRIGGER lsnode_count AFTER %s ON main.%s BEGIN UPDATE lsnode_passed SET %s; END",
		op.reversal(), t.quoted(), count))
	write()
	s.Statement("DROP TRIGGER temp.lsnode_count")
}

// Limits of one statement.
const (
	batchRows  = 500
	batchBytes = 256 << 10
)

// hugeBatchBytes is the size from which a batch, which then has a single row, dominates the process's memory.
const hugeBatchBytes = 8 << 20

// batch is a run of entries that one statement reverses.
type batch struct {
	table   *table
	op      operation
	columns []*column // the columns to insert, to update, or to compare before a delete
	ids     []int64
	tuples  []string
	bytes   int
}

// tuple returns the columns that the reversal of an entry involves, and its values for [batch.sql]. The two versions
// have a value for each of the given columns.
func (t *table) tuple(op operation, columns []*column, before, after []any) (involved []*column, tuple string) {
	if op != updated {
		return columns, literals(before)
	}
	var values []any
	for _, c := range t.key() {
		values = append(values, after[slices.Index(columns, c)])
	}
	for i, c := range columns {
		if !sameValue(before[i], after[i]) {
			involved = append(involved, c)
			values = append(values, after[i], before[i])
		}
	}
	return involved, literals(values)
}

// sql returns the statement that reverses the batch if guard is true. It skips a row that has changed.
func (b *batch) sql(guard string) string {
	head, tail := b.clauses()
	return joinBetween(head+"(VALUES\n", b.tuples, ",\n", "\n)"+tail+guard)
}

// clauses returns the statement's text before its rows, and between its rows and its guard.
func (b *batch) clauses() (head, tail string) {
	t := b.table
	orAbort := ""
	if mentions(t.def.SQL, "conflict") { // ON CONFLICT REPLACE would delete a later row.
		orAbort = " OR ABORT"
	}
	switch b.op {
	case deleted:
		return fmt.Sprintf("INSERT%s INTO %s(%s) SELECT * FROM ", orAbort, t.quoted(), list(b.columns, columnName)), " WHERE "
	case inserted:
		head = fmt.Sprintf("WITH lsnode_rows(%s) AS ", list(b.columns, columnName))
		return head, fmt.Sprintf(" DELETE FROM %s WHERE (%s) IN (SELECT %s FROM lsnode_rows AS v CROSS JOIN %[1]s AS n\n"+
			"  WHERE %[4]s AND %s) AND ", t.quoted(), list(t.key(), columnName), list(t.key(), current),
			every(t.key(), equal(current, rowAs("v"))), every(b.columns, same(current, rowAs("v"))))
	}
	// The prefixes label the values for the reviewer.
	label := func(prefix string) version {
		return func(c *column) string { return sqltext.QuoteName(prefix + " " + c.name) }
	}
	listed := func(prefix string) version { return func(c *column) string { return "v." + label(prefix)(c) } }
	names := perColumn(t.key(), label("key"))
	var conditions []string
	for _, c := range t.key() {
		conditions = append(conditions, string(equal(current, listed("key"))(c)))
	}
	for _, c := range b.columns {
		names = append(names, label("current")(c), label("restored")(c))
		conditions = append(conditions, string(same(current, listed("current"))(c)))
	}
	head = fmt.Sprintf("WITH lsnode_rows(%s) AS ", strings.Join(names, ", "))
	return head, fmt.Sprintf(" UPDATE%s %s AS n SET %s FROM lsnode_rows AS v\n  WHERE %s AND ",
		orAbort, t.quoted(), assign(b.columns, columnName, listed("restored")), sqlscript.Join(conditions, " AND "))
}

func literals(values []any) string {
	parts := make([]string, len(values))
	for i, v := range values {
		parts[i] = sqlscript.Literal(v)
	}
	return joinBetween("(", parts, ", ", ")")
}

// joinBetween returns head + strings.Join(parts, separator) + tail. It copies each part only once, because a part can hold a
// value of many megabytes.
func joinBetween(head string, parts []string, separator, tail string) string {
	size := len(head) + len(tail)
	for _, part := range parts {
		size += len(separator) + len(part)
	}
	var joined strings.Builder
	joined.Grow(size)
	joined.WriteString(head)
	for i, part := range parts {
		if i > 0 {
			joined.WriteString(separator)
		}
		joined.WriteString(part)
	}
	joined.WriteString(tail)
	return joined.String()
}

// sameValue reports whether two values from the driver have the same storage class and content.
func sameValue(a, b any) bool {
	switch a := a.(type) {
	case []byte:
		b, ok := b.([]byte)
		return ok && bytes.Equal(a, b)
	case float64: // 0.0 and -0.0 differ
		b, ok := b.(float64)
		return ok && math.Float64bits(a) == math.Float64bits(b)
	}
	return a == b
}
