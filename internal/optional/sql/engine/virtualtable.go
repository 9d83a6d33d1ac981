package engine

// #include "connection.h"
import "C"

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/optional/sql/dump"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// A dump restores a virtual table by creating its shadow tables as ordinary tables and inserting its definition
// into sqlite_schema. Clients may not write that table, so the engine inserts the definition for them. It accepts
// only a definition that the client could run itself, and only if the resulting table is intact.

// prepareSchemaInsert returns the statement for a dump's insertion into sqlite_schema, given its VALUES clause.
// Stepping the statement calls [conn.restoreVirtualTable].
func (c *conn) prepareSchemaInsert(values string) (*stmt, error) {
	s, err := c.prepareSingle(values)
	if err == nil {
		s.kind, s.readonly, s.cols, s.schemaRow = sqltext.Schema, false, []hrana.Col{}, values
	}
	return s, err
}

var errSchemaInsert = &sqliteError{code: codeError,
	message: "table sqlite_master may not be modified, except to add one virtual table within a transaction"}

// restoreVirtualTable adds the virtual table that a VALUES clause describes to the schema. If it fails after
// changing the schema, it rolls back the whole transaction.
func (c *conn) restoreVirtualTable(values string) error {
	var name, sql string
	err := c.query(values, func(row []any) error {
		if name != "" || len(row) != 5 || row[0] != "table" || row[3] != int64(0) {
			return errSchemaInsert
		}
		name, _ = row[1].(string)
		sql, _ = row[4].(string)
		return nil
	})
	if err != nil || c.autocommit() || !dump.DefinesVirtualTable(sql, name) {
		return cmp.Or(err, error(errSchemaInsert))
	}
	create, err := c.prepareSingle(sql) // checks the syntax, the name and the module
	if err != nil {
		return err
	}
	create.finalize()
	if err = c.insertDefinition(name, sql); err == nil {
		err = c.checkVirtualTable(name, sql)
	}
	if err != nil && !c.autocommit() {
		c.unlimit() // The time limit must not interrupt the rollback.
		err = errors.Join(err, c.exec("ROLLBACK"))
	}
	return err
}

// insertDefinition writes a virtual table's row to sqlite_schema. It also advances the schema version, so that
// every connection reloads the schema.
func (c *conn) insertDefinition(name, sql string) error {
	version, err := c.queryInt("PRAGMA main.schema_version")
	if err != nil {
		return err
	}
	C.connection_writable_schema(c.c, 1)
	defer C.connection_writable_schema(c.c, 0)
	return c.exec(fmt.Sprintf("INSERT INTO main.sqlite_schema VALUES('table', %[1]s, %[1]s, 0, %s);"+
		"PRAGMA main.schema_version = %d; PRAGMA writable_schema = RESET",
		sqltext.QuoteString(name), sqltext.QuoteString(sql), int32(version+1)))
}

// checkVirtualTable returns an error if a restored virtual table is unusable, or is in a state that SQLite's
// defensive mode keeps clients from creating: with corrupt shadow tables, or triggers on them.
func (c *conn) checkVirtualTable(name, sql string) error {
	if err := c.exec("SELECT 1 FROM main." + sqltext.QuoteName(name) + " LIMIT 0"); err != nil {
		return err
	}
	invalid := func(why any) error {
		return &sqliteError{code: codeError, message: fmt.Sprintf("restore virtual table %s: %v", name, why)}
	}
	err := c.query("PRAGMA main.quick_check("+sqltext.QuoteString(name)+")", func(row []any) error {
		if row[0] != "ok" {
			return invalid(row[0])
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.query("SELECT tbl_name FROM main.sqlite_schema WHERE type = 'trigger'", func(row []any) error {
		if table, _ := row[0].(string); rows.IsShadowTable(name, sql, table) {
			return invalid("its shadow table " + table + " has a trigger")
		}
		return nil
	})
}

// shadowTriggerHint returns advice for a database whose schema SQLite's defensive mode rejects because of a trigger
// on a shadow table, or "" if it finds none. SQLite recognizes shadow tables only by their names.
func shadowTriggerHint(path string) (hint string) {
	c, err := open(path, false)
	if err != nil {
		return ""
	}
	defer c.close()
	C.connection_writable_schema(c.c, 1)
	_ = c.query("SELECT DISTINCT t.name FROM pragma_table_list t JOIN sqlite_schema s ON s.tbl_name = t.name COLLATE NOCASE "+
		"WHERE t.type = 'shadow' AND s.type = 'trigger'", func(row []any) error {
		hint += fmt.Sprintf("; the table %v has a trigger and a name that a virtual table reserves: "+
			"rename the table with sqlite3 on the primary", row[0])
		return nil
	})
	return hint
}
