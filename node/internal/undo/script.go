package undo

import (
	"bufio"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/database/sqldiff"
	"github.com/lsnode/lsnode/walstream/sqltext"
)

// script writes the transaction.
//
// The sqlite3 shell continues after an error, and would commit the remaining statements. So every statement is
// followed by a check, and the last check rolls back unless all others have passed. Two more cases need care:
//   - If BEGIN IMMEDIATE finds the database locked, SAVEPOINT opens the transaction instead.
//   - If SQLite itself rolls back, as on a full disk, the temporary table disappears. Every statement that changes
//     rows reads that table, and so cannot run outside the transaction.
//
// Checks go through a view, so that they add nothing to the client's count of changed rows.
type script struct {
	w      *bufio.Writer // its errors are sticky
	checks int
	bytes  int64
}

const prologue = `PRAGMA foreign_keys=OFF;
BEGIN IMMEDIATE;
SAVEPOINT undo;
CREATE TEMP TABLE lsnode_passed AS SELECT 0 AS checks, 0 AS changed, NULL AS last_key;
CREATE TEMP VIEW lsnode_check(what, ok) AS SELECT NULL, NULL;
CREATE TEMP TRIGGER lsnode_verify INSTEAD OF INSERT ON lsnode_check BEGIN
  SELECT CASE new.what
    WHEN 'schema' THEN RAISE(ABORT, 'the schema has changed since this SQL was printed; run lsnode undo again')
    WHEN 'rows' THEN RAISE(ABORT, 'the rows have changed since this SQL was printed, or it has already been applied')
    ELSE RAISE(ROLLBACK, 'the undo failed, and nothing was changed') END
  WHERE new.ok IS NOT 1;
  UPDATE lsnode_passed SET checks = checks + 1, changed = 0, last_key = NULL;
END`

func (s *script) statement(sql string) {
	n, _ := s.w.WriteString(sqltext.Terminate(sql) + "\n")
	s.bytes += int64(n)
}

func (s *script) check(what, condition string) {
	s.statement(fmt.Sprintf("INSERT INTO lsnode_check SELECT '%s', %s", what, condition))
	s.checks++
}

// passed returns the condition that all checks so far have passed.
func (s *script) passed() string {
	return fmt.Sprintf("(SELECT checks FROM lsnode_passed) = %d", s.checks)
}

// counting counts the rows that the statements of write change, for their checks. SQLite's changes() would not do,
// because a full-text index overwrites it when the next statement starts.
func (s *script) counting(t *table, op operation, write func()) {
	verb := map[operation]string{deleted: "INSERT", updated: "UPDATE", inserted: "DELETE"}[op]
	count := "changed = changed + 1"
	if op == updated { // An active trigger may update the row again, for example to set a timestamp.
		key := strings.Join(perColumn(t.key(), asLiteral(rowAs("old"))), " || ',' || ")
		count += ", last_key = " + key + " WHERE last_key IS NOT " + key
	}
	s.statement(fmt.Sprintf("\nCREATE TEMP TRIGGER lsnode_count AFTER %s ON main.%s BEGIN UPDATE lsnode_passed SET %s; END", verb, t.quoted(), count))
	write()
	s.statement("DROP TRIGGER temp.lsnode_count")
}

func (s *script) end() error {
	s.check("all", s.passed())
	s.statement("DROP VIEW IF EXISTS temp.lsnode_check;\nDROP TABLE IF EXISTS temp.lsnode_passed;\nCOMMIT")
	return s.w.Flush()
}

// Limits of one statement.
const (
	batchRows  = 500
	batchBytes = 256 << 10
)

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
		if literal(before[i]) != literal(after[i]) {
			involved = append(involved, c)
			values = append(values, after[i], before[i])
		}
	}
	return involved, literals(values)
}

// sql returns the statement that reverses the batch if guard is true. It skips a row that has changed.
func (b *batch) sql(guard string) string {
	t := b.table
	values := "(VALUES\n" + strings.Join(b.tuples, ",\n") + "\n)"
	orAbort := ""
	if mentions(t.def.SQL, "conflict") { // ON CONFLICT REPLACE would delete a later row.
		orAbort = " OR ABORT"
	}
	switch b.op {
	case deleted:
		return fmt.Sprintf("INSERT%s INTO %s(%s) SELECT * FROM %s WHERE %s", orAbort, t.quoted(), list(b.columns, columnName), values, guard)
	case inserted:
		return fmt.Sprintf("WITH lsnode_rows(%s) AS %s DELETE FROM %s WHERE (%s) IN (SELECT %s FROM lsnode_rows AS v CROSS JOIN %[3]s AS n\n"+
			"  WHERE %[6]s AND %s) AND %s", list(b.columns, columnName), values, t.quoted(), list(t.key(), columnName), list(t.key(), current),
			every(t.key(), equal(current, rowAs("v"))), every(b.columns, same(current, rowAs("v"))), guard)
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
	return fmt.Sprintf("WITH lsnode_rows(%s) AS %s UPDATE%s %s AS n SET %s FROM lsnode_rows AS v\n  WHERE %s AND %s",
		strings.Join(names, ", "), values, orAbort, t.quoted(), assign(b.columns, columnName, listed("restored")),
		sqldiff.Join(conditions, " AND "), guard)
}

// literal returns a value as SQL. A long float gets extra digits, so that an imprecise parser still rounds it correctly.
func literal(v any) string {
	if f, ok := v.(float64); ok && !sqldiff.RoundTrips(f) {
		return fmt.Sprintf("%#.18g", f)
	}
	return sqldiff.Literal(v)
}

func literals(values []any) string {
	parts := make([]string, len(values))
	for i, v := range values {
		parts[i] = literal(v)
	}
	return "(" + strings.Join(parts, ", ") + ")"
}
