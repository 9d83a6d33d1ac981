package sqlscript

import "fmt"

// Transaction writes a transaction that commits only if all of its checks pass.
//
// Without -bail, the sqlite3 shell continues after an error, and would commit the remaining statements. So the
// temporary table lsnode_passed counts the checks, and the last check rolls back unless all others have passed. If
// BEGIN IMMEDIATE finds the database locked, SAVEPOINT opens the transaction instead.
//
// The table's columns changed and last_key are for the caller's triggers, and every check resets them. Checks go
// through a view, so that they add nothing to the client's count of changed rows.
type Transaction struct {
	*Writer
	checks    int
	oldSQLite bool
}

// Options configures a [Transaction]. Its strings go into the SQL unquoted, so they must be constants.
type Options struct {
	Name    string // one noun for the script's job, such as "undo"
	Command string // the command that prints the script, such as "lsnode undo"
	// OldSQLite avoids a view's column list, which requires SQLite 3.9, and row values, which require 3.15.
	OldSQLite bool
}

// InsertRecord starts a statement that records the outcome of the previous statement for a later check. It cannot go
// through a view, because it must leave changes() at 1. So "lsnode sql" omits it from the total of changed rows.
const InsertRecord = "INSERT INTO temp.lsnode_changes "

const prologue = `PRAGMA foreign_keys=OFF;
BEGIN IMMEDIATE;
SAVEPOINT %[1]s;
CREATE TEMP TABLE lsnode_passed AS SELECT 0 AS checks, 0 AS changed, NULL AS last_key;
CREATE TEMP VIEW %[3]s;
CREATE TEMP TRIGGER lsnode_verify INSTEAD OF INSERT ON lsnode_check BEGIN
  SELECT CASE new.what
    WHEN 'schema' THEN RAISE(ABORT, 'the schema has changed since this SQL was printed; run %[2]s again')
    WHEN 'rows' THEN RAISE(ABORT, 'the rows have changed since this SQL was printed, or it has already been applied')
    ELSE RAISE(ROLLBACK, 'the %[1]s failed, and nothing was changed') END
  WHERE new.ok IS NOT 1;
  UPDATE lsnode_passed SET checks = checks + 1, changed = 0, last_key = NULL;
END`

// Begin writes the start of a transaction. It disables foreign keys, so that deletes do not cascade to later rows.
func (w *Writer) Begin(o Options) *Transaction {
	view := "lsnode_check(what, ok) AS SELECT NULL, NULL"
	if o.OldSQLite {
		view = "lsnode_check AS SELECT NULL AS what, NULL AS ok"
	}
	w.Statement(fmt.Sprintf(prologue, o.Name, o.Command, view))
	return &Transaction{Writer: w, oldSQLite: o.OldSQLite}
}

// CheckSchema writes a check that reports a changed schema unless "SELECT condition" returns 1.
func (t *Transaction) CheckSchema(condition string) { t.check("schema", condition) }

// CheckRows writes a check that reports changed rows unless "SELECT condition" returns 1.
func (t *Transaction) CheckRows(condition string) { t.check("rows", condition) }

func (t *Transaction) check(what, condition string) {
	t.Statement(fmt.Sprintf("INSERT INTO lsnode_check SELECT '%s', %s", what, condition))
	t.checks++
}

// Passed returns the condition that all checks so far have passed.
//
// If SQLite itself rolls back, as on a full disk, the temporary table disappears. A statement that contains this
// condition therefore cannot run outside the transaction.
func (t *Transaction) Passed() string {
	return fmt.Sprintf("(SELECT checks FROM lsnode_passed) = %d", t.checks)
}

// Commit writes the end of the transaction, and flushes the writer.
func (t *Transaction) Commit() error {
	t.check("all", t.Passed())
	t.Statement("DROP VIEW IF EXISTS temp.lsnode_check;\nDROP TABLE IF EXISTS temp.lsnode_passed;\nCOMMIT")
	return t.Flush()
}
