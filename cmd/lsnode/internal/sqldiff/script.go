package sqldiff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// These statements verify that every row's statement changed its row. SQLite's changes() is 0 after a statement that
// matched no row or violated a constraint. If a reviewer has removed the statement, changes() is still 1 from the
// previous record, so no count needs correcting.
//
// A record must be a single-row insert without a trigger. Anything more opens a savepoint, at which a full-text index
// flushes its writes and overwrites changes().
const (
	createRecords = "CREATE TEMP TABLE lsnode_changes(n)"
	recordSuccess = "  " + sqlscript.InsertRecord + "VALUES(1)"
	recordChanges = "  " + sqlscript.InsertRecord + "VALUES(changes())"
	allChanged    = "min(n) > 0 FROM lsnode_changes"
	dropRecords   = "DROP TABLE IF EXISTS temp.lsnode_changes"
)

// write outputs the totals, and then the notes and the generated SQL statements as one transaction.
func (c *comparison) write() (Report, error) {
	report := Report{Schema: c.schema, Compared: c.compared}
	for _, f := range c.tables {
		name := sqltext.QuoteName(f.Name)
		if f.Err != nil {
			c.out.Comment("table %s could not be compared completely: %v", name, f.Err)
		}
		if f.LeftOut > 0 {
			c.out.Comment("%d more rows of %s differ", f.LeftOut, name)
		}
		c.out.Comment("table %s: %d rows only in quarantine, %d only now, %d different", name, f.Kept, f.Now, f.Changed)
		report.Tables = append(report.Tables, *f)
	}
	if c.plan.scriptLength() == 0 {
		c.writeNotes()
		return report, cmp.Or(c.plan.err, c.out.Flush())
	}
	if c.omitsRows() {
		c.out.Comment("WARNING: this script omits some rows, so a transaction that it reapplies may be partial. Review all comments.")
	}
	triggers := sqlscript.NewTriggers(c.now.schema).Plan(c.writes)
	for _, warning := range triggers.Warnings {
		c.out.Comment("WARNING: %s", warning)
	}
	c.out.Comment("If a row changes before you apply this script, it fails and changes nothing; print it again.\n" +
		"To skip a row, remove its statement. If the script deletes a row and inserts it again, remove both statements.")
	return report, c.writeTransaction(triggers)
}

// omitsRows reports whether some differing rows have no statement.
func (c *comparison) omitsRows() bool {
	return c.commentedRows || slices.ContainsFunc(c.tables, func(t *Table) bool {
		return t.Conflicts > 0 || t.LeftOut > 0 || t.Err != nil
	})
}

func (c *comparison) writeNotes() {
	for note := range c.plan.notes() {
		c.out.Comment("%s", note)
	}
}

func (c *comparison) writeTransaction(triggers sqlscript.TriggerPlan) error {
	tx := c.out.Begin(sqlscript.Options{Name: "recovery", Command: "lsnode quarantine show", OldSQLite: true})
	for _, t := range c.tables {
		if c.writes(t.Name) {
			tx.CheckSchema(c.definitionUnchanged(t.Name))
		}
	}
	for s := range c.plan.script(deletes, updates) {
		if s.checkedFirst(triggers) {
			tx.CheckRows(fmt.Sprintf("count(*) > 0 FROM %s WHERE %s", sqltext.QuoteName(s.of.stats.Name), s.match))
		}
	}
	c.writeNotes() // A statement that the reviewer uncomments is part of the transaction.
	for _, o := range triggers.Suspended {
		tx.Statement("DROP TRIGGER " + sqltext.QuoteName(o.Name))
	}
	c.writeDefinitions(createTables)
	c.writeRows(tx, triggers)
	c.writeDefinitions(createOthers)
	for _, o := range triggers.Suspended {
		tx.Statement(o.SQL)
	}
	if len(c.orphanLimits) > 0 {
		tx.Comment("These checks fail if a later write, or an edit of this script, leaves more rows without their parent.")
	}
	for _, limit := range c.orphanLimits {
		tx.CheckOrphans(limit.key, limit.allowed)
	}
	if c.plan.err != nil { // The script may lack statements, so it must not commit.
		return c.plan.err
	}
	return tx.Commit()
}

// checkedFirst reports whether the script checks the step's condition before it changes any row. An active trigger may
// change a row before the row's own statement does, which then matches nothing.
func (s *step) checkedFirst(triggers sqlscript.TriggerPlan) bool {
	return s.match != "" && triggers.MayWrite(s.of.stats.Name)
}

// definitionUnchanged returns the condition that a table and its triggers are as in the current database, which may
// lack the table. The name sqlite_schema would require SQLite 3.33.
func (c *comparison) definitionUnchanged(table string) string {
	var definitions []string
	for _, o := range c.now.schema {
		if o.Kind != "index" && sqltext.Fold(o.Table) == sqltext.Fold(table) {
			definitions = append(definitions, sqlscript.Literal(o.SQL))
		}
	}
	return fmt.Sprintf("count(*) = %d AND count(*) = total(sql IN (%s))\n  FROM sqlite_master WHERE type <> 'index' AND tbl_name = %s COLLATE NOCASE",
		len(definitions), strings.Join(definitions, ", "), sqlscript.Literal(table))
}

func (c *comparison) writeDefinitions(phase int) {
	for s := range c.plan.script(phase, phase) {
		c.out.Comment("%s", s.about)
		c.out.Statement(s.sql)
	}
}

func (c *comparison) writeRows(tx *sqlscript.Transaction, triggers sqlscript.TriggerPlan) {
	tx.Statement(createRecords)
	tx.Statement(recordSuccess)
	for s := range c.plan.script(deletes, inserts) {
		tx.Statement(s.sql)
		if s.checkedFirst(triggers) {
			tx.Statement(recordSuccess)
		} else {
			tx.Statement(recordChanges)
		}
	}
	tx.CheckRows(allChanged)
	tx.Statement(dropRecords)
}
