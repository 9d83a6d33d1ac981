package engine

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// guardRename returns an error if s renames a table to which other tables refer, under PRAGMA legacy_alter_table.
// The check is skipped if the client has set PRAGMA foreign_keys itself.
//
// A script that rebuilds a table may rename it first, and rely on that pragma to keep the references for the new
// table. That works only with foreign keys off, as in the sqlite3 shell. With enforcement, the references follow
// the old table, which the script then drops.
func (r *request) guardRename(s *stmt) error {
	c := r.conn
	if s.renamed == "" || s.explain {
		return nil
	}
	if _, chosen := c.settings[foreignKeys]; chosen {
		return nil
	}
	if legacy, err := c.queryInt("PRAGMA " + legacyAlterTable); err != nil || legacy == 0 {
		return err
	}
	name := sqltext.QuoteString(s.renamed) + " COLLATE NOCASE"
	return c.query(`SELECT t.name FROM main.sqlite_schema t, pragma_foreign_key_list(t.name, 'main') k
		WHERE t.type = 'table' AND t.name <> `+name+` AND k."table" = `+name, func(row []any) error {
		return &sqliteError{code: codeConstraint, message: fmt.Sprintf("renaming %s would redirect the foreign keys of other "+
			"tables, such as %s, despite legacy_alter_table, because lsnode enforces foreign keys by default. To leave them "+
			"unchanged, run PRAGMA foreign_keys=OFF before the transaction (lsnode sql --foreign-keys=off). To redirect them, "+
			"run PRAGMA foreign_keys=ON", s.renamed, row[0])}
	})
}

// guardDrop calls the run callback, which executes s, and protects other tables from a DROP TABLE. If the drop
// may have changed another table's rows, guardDrop undoes it and returns an error. The check is skipped if the
// client has set PRAGMA foreign_keys itself.
//
// The engine enforces foreign keys by default and SQLite does not. With enforcement, DROP TABLE first deletes
// the table's rows and runs their ON DELETE actions. A script that rebuilds a table is harmless in the sqlite3
// shell, but here it could empty the tables that refer to that table.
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

// dropAlone runs a DROP TABLE statement. A drop can change rows in other tables, for example through ON DELETE
// CASCADE. If that may have happened, dropAlone returns an error, and the caller must roll back.
func dropAlone(s *stmt, run func() error) error {
	c := s.c
	before := c.total()
	if err := run(); err != nil {
		return err
	}
	changed := c.total() - before
	// The changed variable is how much the DROP TABLE increased SQLite's total_changes(). That includes rows
	// changed by foreign key actions such as ON DELETE CASCADE, whereas changes() excludes them. If the two
	// numbers are equal, no such action changed a row.
	if changed == c.changes() {
		return nil
	}
	// The DROP TABLE must not change other tables. Its foreign key actions changed some rows, but perhaps only
	// in the dropped table. To find out, roll back and count that table's rows. Deleting each row counts as one
	// change, so only changes beyond that count can be in other tables.
	if err := c.exec("ROLLBACK TO lsnode_drop"); err != nil {
		return err
	}
	schema := "main."
	if s.dropsTemp {
		schema = "temp."
	}
	rows, err := c.queryInt("SELECT count(*) FROM " + schema + sqltext.QuoteName(s.dropped))
	if err != nil {
		return err
	}
	alone := changed <= rows
	// If the DROP TABLE made more changes than the table had rows, it may have changed other tables. But a
	// foreign key from the table to itself can also cause this: ON DELETE SET NULL can update a row that is
	// then deleted, which counts twice. So check directly whether the statement can affect other tables.
	if !alone {
		if alone, err = isolated(c, s.dropped); err != nil {
			return err
		}
	}
	if alone {
		defer s.reset()
		_, err := s.step(false)
		return err
	}
	return &sqliteError{code: codeConstraint, message: fmt.Sprintf("DROP TABLE %s would delete or change rows of other tables, "+
		"such as %s, because lsnode enforces foreign keys by default. To keep those rows, run PRAGMA foreign_keys=OFF before "+
		"the transaction (lsnode sql --foreign-keys=off). To apply the ON DELETE actions, run PRAGMA foreign_keys=ON",
		s.dropped, s.alsoWrites)}
}

// isolated reports whether the rows of a table can be deleted without changing any other table. It returns
// false if another table has a row that refers to this table through a foreign key with an action, such as
// CASCADE. To be safe, it also returns false if the table has triggers or the connection has temporary objects.
func isolated(c *conn, table string) (bool, error) {
	name := sqltext.QuoteString(table) + " COLLATE NOCASE"
	triggers, err := c.queryInt("SELECT count(*) FROM main.sqlite_schema WHERE type = 'trigger' AND tbl_name = " + name)
	if err != nil || triggers > 0 || c.hasTemp() {
		return false, err
	}
	var probes []string // for each foreign key, a query that finds a row which uses it
	err = c.query(`SELECT format('SELECT EXISTS(SELECT 1 FROM "%w" WHERE %s)', t.name,
			group_concat(format('"%w" NOT NULL', k."from"), ' AND '))
		FROM main.sqlite_schema t, pragma_foreign_key_list(t.name) k
		WHERE t.type = 'table' AND t.name <> `+name+` AND k."table" = `+name+`
			AND (k.on_delete NOT IN ('NO ACTION', 'RESTRICT') OR k.on_update NOT IN ('NO ACTION', 'RESTRICT'))
		GROUP BY t.name, k.id`, func(row []any) error {
		probe, _ := row[0].(string)
		probes = append(probes, probe)
		return nil
	})
	if err != nil {
		return false, err
	}
	for _, probe := range probes {
		if found, err := c.queryInt(probe); err != nil || found != 0 {
			return false, err
		}
	}
	return true, nil
}
