package engine

import (
	"errors"
	"fmt"
	"strings"
)

// guardDrop calls run, which executes s. If s is a DROP TABLE that changes the rows of another table, and the
// client has not set foreign_keys itself, guardDrop undoes the statement and returns an error.
//
// The engine enforces foreign keys by default and SQLite does not. With enforcement, DROP TABLE first deletes
// the table's rows and runs their ON DELETE actions. A script that rebuilds a table, and is harmless in the
// sqlite3 shell, would empty the tables that refer to it.
func (r *request) guardDrop(s *stmt, run func() error) error {
	c := r.conn
	if _, chosen := c.settings[foreignKeys]; chosen || s.alsoWrites == "" || s.explain {
		return run()
	}
	open := r.inTransaction()
	if err := c.exec("SAVEPOINT lsnode_drop"); err != nil {
		return err
	}
	err := dropAlone(s, run)
	if err == nil {
		err = c.exec("RELEASE lsnode_drop")
	}
	if err == nil || c.autocommit() {
		return err
	}
	c.unlimit() // The time limit must not interrupt the rollback.
	undo := "ROLLBACK TO lsnode_drop; RELEASE lsnode_drop"
	if !open || c.exec(undo) != nil && !c.autocommit() {
		err = errors.Join(err, c.exec("ROLLBACK"))
	}
	return err
}

// dropAlone calls run and returns an error if it has changed more rows than the dropped table had.
func dropAlone(s *stmt, run func() error) error {
	c, table := s.c, `"`+strings.ReplaceAll(s.dropped, `"`, `""`)+`"`
	before := c.total()
	if err := run(); err != nil {
		return err
	}
	changed := c.total() - before
	if changed == c.changes() { // No foreign key action has changed a row.
		return nil
	}
	// The actions may have deleted only the table's own rows, if it refers to itself. Restore it to count them.
	if err := c.exec("ROLLBACK TO lsnode_drop"); err != nil {
		return err
	}
	rows, err := c.queryInt("SELECT count(*) FROM " + table)
	if err != nil {
		return err
	}
	if changed <= rows {
		defer s.reset()
		_, err := s.step(false)
		return err
	}
	return &sqliteError{code: codeConstraint, message: fmt.Sprintf("DROP TABLE %s would delete or change rows of other tables, "+
		"such as %s, because lsnode enforces foreign keys by default. To keep those rows, run PRAGMA foreign_keys=OFF before "+
		"the transaction (lsnode sql --foreign-keys=off). To apply the ON DELETE actions, run PRAGMA foreign_keys=ON",
		s.dropped, s.alsoWrites)}
}
