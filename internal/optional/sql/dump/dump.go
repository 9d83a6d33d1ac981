// Package dump writes an SQLite database as SQL text, which the sqlite3 shell loads into an empty database.
//
// The format follows the shell's .dump command. This matters because some versions of the shell turn off
// SQLite's defensive mode when they recognize their input as a dump.
//
// The output differs from .dump in three ways:
//   - It preserves rowids wherever an INSERT can name them. Full-text indexes with external content depend on
//     them.
//   - It preserves user_version and application_id.
//   - It preserves every value exactly, including text that is not UTF-8 or contains NUL.
//
// A dump is one transaction, and only a complete dump ends with the line "COMMIT;". Loading a truncated dump
// therefore changes nothing.
//
// The package does not open the database. It does not preserve the page size, the text encoding or the journal
// mode.
package dump

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Query runs one SQL statement and calls the row callback for each result row, until the callback returns an
// error. Values are nil, int64, float64, string or []byte. Strings hold SQLite's bytes, even if they are not
// UTF-8.
type Query func(sql string, row func(values []any) error) error

// Write dumps a database to w as SQL text, using the query function to read it. It reads everything in one
// transaction, which it leaves open after an error. If reading fails, the text ends with a ROLLBACK and a
// comment that gives the cause.
func Write(w io.Writer, query Query) error {
	d := &dumper{out: bufio.NewWriterSize(w, 32<<10), query: query}
	d.printf("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n")
	if err := d.database(); err != nil {
		d.printf("ROLLBACK; -- the dump is incomplete: %s\n", strings.Join(strings.Fields(err.Error()), " "))
		_ = d.out.Flush() // Ignore a flush error, because the earlier error is the one to report.
		return err
	}
	d.printf("COMMIT;\n")
	return d.out.Flush()
}

type dumper struct {
	out   *bufio.Writer // retains the first write error, which later writes and Flush return
	query Query
}

func (d *dumper) printf(format string, args ...any) { _, _ = fmt.Fprintf(d.out, format, args...) }

// all returns every row of a query with a small result.
func (d *dumper) all(sql string) (rows [][]any, err error) {
	err = d.query(sql, func(values []any) error {
		rows = append(rows, slices.Clone(values))
		return nil
	})
	return rows, err
}

// object is a row of sqlite_schema.
type object struct {
	kind, name, sql string
	virtual         bool // a virtual table; the dump contains its shadow tables, if any, instead of its rows
}

func (d *dumper) database() error {
	if _, err := d.all("BEGIN"); err != nil {
		return err
	}
	// Order by rowid, which is the order of creation, because it determines the order in which triggers fire.
	rows, err := d.all("SELECT type, name, sql, coalesce(rootpage, 0) FROM main.sqlite_schema WHERE sql NOT NULL ORDER BY rowid")
	if err != nil {
		return fmt.Errorf("read schema: %w", err)
	}
	var tables, others []object
	for _, row := range rows {
		o := object{kind: text(row[0]), name: text(row[1]), sql: text(row[2])}
		if o.kind == "table" {
			o.virtual = row[3] == int64(0)
			tables = append(tables, o)
		} else {
			others = append(others, o)
		}
	}
	if err := d.tables(tables); err != nil {
		return err
	}
	// Write the indexes, views and triggers after the rows, so that loading the rows fires no triggers.
	for _, o := range others {
		d.printf("%s\n", sqltext.Terminate(o.sql))
	}
	if err := d.internalTables(tables); err != nil {
		return err
	}
	for _, pragma := range []string{"user_version", "application_id"} {
		rows, err := d.all("PRAGMA main." + pragma)
		if err != nil {
			return fmt.Errorf("read %s: %w", pragma, err)
		}
		if len(rows) == 1 && rows[0][0] != int64(0) {
			d.printf("PRAGMA %s=%d;\n", pragma, rows[0][0])
		}
	}
	_, err = d.all("COMMIT")
	return err
}

// tables writes the definitions and rows of all tables except SQLite's own.
func (d *dumper) tables(tables []object) error {
	writableSchema := false
	for _, t := range tables {
		switch {
		case strings.HasPrefix(strings.ToLower(t.name), "sqlite_"):
		case t.virtual:
			// Insert the virtual table's definition directly into the schema. CREATE VIRTUAL TABLE would create
			// and fill the shadow tables, which the dump already contains as ordinary tables. It would also
			// require the module to be available.
			if !writableSchema {
				d.printf("PRAGMA writable_schema=ON;\n")
				writableSchema = true
			}
			d.printf("INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql) VALUES('table',%[1]s,%[1]s,0,%[2]s);\n",
				appendText(nil, t.name), appendText(nil, t.sql))
		default:
			d.printf("%s\n", sqltext.Terminate(t.sql))
			if err := d.rows(t.name); err != nil {
				return err
			}
		}
	}
	if writableSchema {
		d.printf("PRAGMA writable_schema=RESET;\n") // also reloads the schema, so that the virtual tables become visible
	}
	return nil
}

// hasAutoincrement reports whether o is a table with an AUTOINCREMENT column.
func (o object) hasAutoincrement() bool {
	for t := range sqltext.Tokens(o.sql) {
		if t.Is("AUTOINCREMENT") {
			return !o.virtual
		}
	}
	return false
}

// internalTables writes the AUTOINCREMENT counters and the query planner's statistics in sqlite_stat1.
func (d *dumper) internalTables(tables []object) error {
	// SQLite keeps the sqlite_sequence table after the last AUTOINCREMENT table is dropped. Loading the dump
	// creates sqlite_sequence only if an AUTOINCREMENT table remains, so write its rows only in that case.
	if slices.ContainsFunc(tables, object.hasAutoincrement) {
		// Inserting the tables' rows has already set AUTOINCREMENT counters. Replace them with the original
		// ones.
		d.printf("DELETE FROM sqlite_sequence;\n")
		if err := d.rows("sqlite_sequence"); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(tables, func(t object) bool { return t.name == "sqlite_stat1" }) {
		d.printf("ANALYZE sqlite_master;\n") // creates an empty sqlite_stat1
		return d.rows("sqlite_stat1")
	}
	return nil
}

// rows writes an INSERT statement for each row of a table.
func (d *dumper) rows(table string) error {
	columns, err := d.storedColumns(table)
	if err != nil {
		return fmt.Errorf("read columns of table %s: %w", table, err)
	}
	list := strings.Join(columns, ",")
	insert := "INSERT INTO " + sqltext.QuoteName(table) + "(" + list + ") VALUES("
	var line []byte
	err = d.query("SELECT "+list+" FROM main."+sqltext.QuoteName(table)+" NOT INDEXED", func(values []any) error {
		line = append(line[:0], insert...)
		for i, v := range values {
			if i > 0 {
				line = append(line, ',')
			}
			line = appendValue(line, v)
		}
		line = append(line, ");\n"...)
		_, err := d.out.Write(line)
		return err
	})
	if err != nil {
		return fmt.Errorf("read table %s: %w", table, err)
	}
	return nil
}

// maxColumns is SQLite's default limit on the columns of a table, a result or an INSERT.
const maxColumns = 2000

// storedColumns returns the quoted names of the table's columns, omitting generated ones.
//
// The list starts with the table's rowid, if it has one, except in these cases:
//   - The rowid is the primary key.
//   - Other columns use all three names rowid, _rowid_ and oid.
//   - The list already has maxColumns entries.
func (d *dumper) storedColumns(table string) ([]string, error) {
	const nameField, keyField, hiddenField = 1, 5, 6 // column indexes in the result of PRAGMA table_xinfo
	info, err := d.all("PRAGMA main.table_xinfo(" + sqltext.QuoteName(table) + ")")
	if err != nil {
		return nil, err
	}
	var (
		columns []string
		hasKey  bool
		// rowid lists the names by which SQL can refer to the rowid. The loop below removes those that the
		// table uses as column names.
		rowid = []string{"rowid", "_rowid_", "oid"}
	)
	for _, column := range info {
		name := text(column[nameField])
		rowid = slices.DeleteFunc(rowid, func(alias string) bool { return strings.EqualFold(alias, name) })
		hasKey = hasKey || column[keyField] != int64(0)
		if column[hiddenField] == int64(0) {
			columns = append(columns, sqltext.QuoteName(name))
		}
	}
	separate := true
	if hasKey {
		if separate, err = d.hasSeparateRowid(table); err != nil {
			return nil, err
		}
	}
	if separate && len(rowid) > 0 && len(columns) < maxColumns {
		columns = slices.Insert(columns, 0, rowid[0])
	}
	return columns, nil
}

// hasSeparateRowid reports whether a table with a primary key has a rowid that differs from the key.
func (d *dumper) hasSeparateRowid(table string) (bool, error) {
	// Given the name of a table, index_info returns rows only if the table is WITHOUT ROWID.
	key, err := d.all("PRAGMA main.index_info(" + sqltext.QuoteName(table) + ")")
	if err != nil || len(key) > 0 {
		return false, err
	}
	// A primary key has an index unless it is an alias for the rowid.
	const originField = 3 // column index in the result of PRAGMA index_list
	indexes, err := d.all("PRAGMA main.index_list(" + sqltext.QuoteName(table) + ")")
	return slices.ContainsFunc(indexes, func(index []any) bool { return text(index[originField]) == "pk" }), err
}

// text returns a TEXT or BLOB value as a string, and "" for any other value.
func text(v any) string {
	if b, ok := v.([]byte); ok {
		return string(b)
	}
	s, _ := v.(string)
	return s
}
