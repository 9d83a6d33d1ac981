package undo

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// condition is an SQL expression that can be an operand of AND. Unless stated otherwise, it is about one entry, whose
// alias is e. NULL counts as false.
type condition string

const (
	always condition = "1"
	never  condition = "0"
)

func conditionf(format string, args ...any) condition { return condition(fmt.Sprintf(format, args...)) }

// when holds if b is true.
func when(b bool) condition {
	if b {
		return always
	}
	return never
}

func all(conditions ...condition) condition   { return join(conditions, " AND ", always) }
func anyOf(conditions ...condition) condition { return join(conditions, " OR ", never) }

// not differs from SQL's NOT in that it holds for NULL. That also spares SQLite a scan for each failed IN.
func not(c condition) condition { return "iif(" + c + ", 0, 1)" }

func join(conditions []condition, operator string, empty condition) condition {
	if len(conditions) == 0 {
		return empty
	}
	parts := make([]string, len(conditions))
	for i, c := range conditions {
		parts[i] = string(c)
	}
	return condition("(" + sqlscript.Join(parts, operator) + ")")
}

// version is one version of a row, such as [before], [after] or [current]. It returns the SQL for a column's value.
type version func(*column) string

// columnName is the row of a statement that has only one table.
func columnName(c *column) string { return sqltext.QuoteName(c.name) }

// rowAs is the row of an application's table that has the given alias.
func rowAs(alias string) version {
	return func(c *column) string { return alias + "." + columnName(c) }
}

// parameter is a row that is passed as arguments of the statement.
func parameter(*column) string { return "?" }

// untyped removes the affinity of v, so that a comparison uses the other side's affinity and index.
func untyped(v version) version { return func(c *column) string { return "+" + v(c) } }

// asLiteral makes values of different types differ, and NULL equal to NULL.
func asLiteral(v version) version { return func(c *column) string { return "quote(" + v(c) + ")" } }

// asText makes a reference comparable with a key of another type.
func asText(v version) version {
	return func(c *column) string {
		return fmt.Sprintf("iif(typeof(%[1]s) = 'blob', %[1]s, CAST(%[1]s AS TEXT))", v(c))
	}
}

// choose has the values of yes in the columns that pass the test, and those of no in the others.
func choose(test columnTest, yes, no version) version {
	return func(c *column) string { return fmt.Sprintf("iif(%s, %s, %s)", test(c), yes(c), no(c)) }
}

func perColumn[T any](columns []*column, f func(*column) T) (results []T) {
	for _, c := range columns {
		results = append(results, f(c))
	}
	return results
}

// list returns the columns' values, separated by commas.
func list(columns []*column, v version) string { return strings.Join(perColumn(columns, v), ", ") }

// assign returns the SET clause that copies the columns from one version to the fields of another.
func assign(columns []*column, fields, from version) string {
	return list(columns, func(c *column) string { return fields(c) + " = " + from(c) })
}

// columnTest returns a condition about one column.
type columnTest func(*column) condition

// every holds if all the columns pass the test.
func every(columns []*column, test columnTest) condition { return all(perColumn(columns, test)...) }

// equal compares as a lookup does, with the column's affinity and collation.
func equal(a, b version) columnTest {
	return func(c *column) condition { return conditionf("%s = %s", a(c), b(c)) }
}

// same compares values whatever their affinity and collation. NULL is the same as NULL.
func same(a, b version) columnTest {
	return func(c *column) condition { return conditionf("+%s IS +%s COLLATE BINARY", a(c), b(c)) }
}

// identical is like [same], but also distinguishes 1 from 1.0.
func identical(a, b version) columnTest {
	return func(c *column) condition {
		return all(same(a, b)(c), conditionf("typeof(%s) = typeof(%s)", a(c), b(c)))
	}
}

func notNull(v version) columnTest {
	return func(c *column) condition { return conditionf("%s NOT NULL", v(c)) }
}

func isInteger(v version) columnTest {
	return func(c *column) condition { return conditionf("typeof(%s) = 'integer'", v(c)) }
}
