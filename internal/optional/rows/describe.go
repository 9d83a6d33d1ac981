//go:build linux && cgo

package rows

import (
	"cmp"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// describeTable asks SQLite for the table that a CREATE TABLE statement defines, in a database with the
// given text encoding.
func describeTable(name, sql string, root uint32, text encoding) (*Table, error) {
	// Accept only CREATE TABLE. For CREATE VIRTUAL TABLE, SQLite would run the module's code to list the
	// columns.
	if all, err := tokens(sql); err != nil || len(all) < 2 || !all[0].Is("CREATE") || !all[1].Is("TABLE") {
		return nil, fmt.Errorf("%w: table %q is defined by %.80q", ErrCorrupt, name, sql)
	}
	db, err := openScratch(text)
	if err != nil {
		return nil, fmt.Errorf("describe table %q: open an in-memory database: %w", name, err)
	}
	defer db.conn.Close()
	t := &Table{Name: name, SQL: sql, Root: root, Alias: -1}
	if err := db.describe(t); err != nil {
		return nil, fmt.Errorf("%w: SQLite cannot read the definition of table %q: %w", ErrCorrupt, name, err)
	}
	t.respellTypes()
	return t, nil
}

// scratch is a private in-memory database in which SQLite parses CREATE TABLE statements for us.
//
// The statements are untrusted, so they are never executed. They are written into sqlite_schema instead, and
// SQLite loads them like any stored schema.
//
// Loading is safe: it ignores extra statements, rejects CREATE TABLE AS SELECT, and evaluates no CHECK
// constraints or generated columns. It also tolerates collations and functions that only the application
// defines.
type scratch struct{ conn *sqlite3.SQLiteConn }

func openScratch(text encoding) (scratch, error) {
	conn, err := new(sqlite3.SQLiteDriver).Open(":memory:")
	if err != nil {
		return scratch{}, err
	}
	db := scratch{conn.(*sqlite3.SQLiteConn)}
	name := map[encoding]string{utf8Text: "UTF-8", utf16Little: "UTF-16le", utf16Big: "UTF-16be"}[text]
	_, err = db.conn.Exec("PRAGMA encoding='"+name+"'; CREATE TABLE t(x); INSERT INTO t VALUES(NULL)", nil)
	if err != nil {
		return scratch{}, errors.Join(err, conn.Close())
	}
	return db, nil
}

// define gives the only table in db a new name and a new CREATE statement, by editing sqlite_schema directly.
// If the statement is invalid, the next query fails.
func (db scratch) define(name, sql string) error {
	_, err := db.conn.Exec("PRAGMA writable_schema=ON; UPDATE sqlite_schema SET name=?, tbl_name=?, sql=?; "+
		"PRAGMA writable_schema=RESET", []driver.Value{name, name, sql})
	return err
}

// query returns all rows of a statement.
func (db scratch) query(sql string) (all [][]Value, err error) {
	rows, err := db.conn.Query(sql, nil)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	fields := make([]driver.Value, len(rows.Columns()))
	for {
		if err := rows.Next(fields); err == io.EOF {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		row := make([]Value, len(fields))
		for i, field := range fields {
			row[i] = fromDriver(field)
		}
		all = append(all, row)
	}
}

func fromDriver(v driver.Value) Value {
	switch v := v.(type) {
	case int64:
		return Value{Kind: Integer, Int: v}
	case float64:
		return Value{Kind: Real, Real: v}
	case string:
		return Value{Kind: Text, Bytes: []byte(v)}
	case []byte:
		return Value{Kind: Blob, Bytes: v}
	}
	return Value{}
}

// pragma runs a PRAGMA about a table. It avoids the table-valued functions, such as pragma_table_xinfo,
// because a table of that name would hide them.
func (db scratch) pragma(name, table string) ([][]Value, error) {
	return db.query("PRAGMA main." + name + "(" + sqltext.QuoteString(table) + ")")
}

// describe fills in t's columns, primary key, record layout and defaults. It loads t's CREATE TABLE statement
// into the in-memory database db, and asks SQLite for those details.
func (db scratch) describe(t *Table) error {
	if err := db.define(t.Name, t.SQL); err != nil {
		return err
	}
	list, err := db.pragma("table_list", t.Name) // result columns: schema, name, type, ncol, wr (WITHOUT ROWID), strict
	if err != nil {
		return err
	}
	if len(list) != 1 {
		return errors.New("the statement defines another table")
	}
	t.WithoutRowid, t.Strict = list[0][4].Int != 0, list[0][5].Int != 0
	stored, defaults, err := db.readColumns(t)
	if err != nil {
		return err
	}
	if t.WithoutRowid {
		err = db.readIndexLayout(t, stored)
	} else {
		err = db.readRowidLayout(t)
	}
	if err != nil {
		return err
	}
	return db.readDefaults(t, defaults)
}

// readColumns sets t.Columns and t.Primary. It returns a map from SQLite's column IDs to indices of t.Columns,
// and the SQL text of each column's default expression.
func (db scratch) readColumns(t *Table) (stored map[int64]int, defaults []string, err error) {
	// PRAGMA table_xinfo reports this value of "hidden" for a virtual generated column.
	const virtualColumn = 2
	info, err := db.pragma("table_xinfo", t.Name) // result columns: cid, name, type, notnull, dflt_value, pk, hidden
	if err != nil {
		return nil, nil, err
	}
	stored = map[int64]int{}
	primary := map[int64]int{} // maps a position in the primary key to an index of t.Columns
	for _, row := range info {
		if row[6].Int == virtualColumn {
			continue
		}
		stored[row[0].Int] = len(t.Columns)
		if position := row[5].Int; position > 0 {
			primary[position] = len(t.Columns)
		}
		typ := string(row[2].Bytes)
		t.Columns = append(t.Columns, Column{Name: string(row[1].Bytes), Type: typ, affinity: t.affinity(typ)})
		defaults = append(defaults, string(row[4].Bytes))
	}
	for _, position := range slices.Sorted(maps.Keys(primary)) {
		t.Primary = append(t.Primary, primary[position])
	}
	return stored, defaults, nil
}

// readRowidLayout sets the record layout of a rowid table. It also sets t.Alias if the primary key is an
// alias of the rowid. Such a key is recognizable because SQLite creates no index for it.
func (db scratch) readRowidLayout(t *Table) error {
	for i := range t.Columns {
		t.record = append(t.record, i)
	}
	indexes, err := db.pragma("index_list", t.Name) // result columns: seq, name, unique, origin, partial
	indexed := slices.ContainsFunc(indexes, func(row []Value) bool { return string(row[3].Bytes) == "pk" })
	if len(t.Primary) == 1 && !indexed {
		t.Alias = t.Primary[0]
	}
	return err
}

// readIndexLayout sets the record layout of a WITHOUT ROWID table, which is that of its primary key index.
func (db scratch) readIndexLayout(t *Table, stored map[int64]int) error {
	fields, err := db.pragma("index_xinfo", t.Name) // result columns: seqno, cid, name, desc, coll, key
	for _, field := range fields {
		column, ok := stored[field[1].Int]
		if !ok {
			return fmt.Errorf("field %d of its records is not a stored column", field[0].Int)
		}
		t.record = append(t.record, column)
		if field[5].Int != 0 {
			t.order = append(t.order, keyOrder{Fold(string(field[4].Bytes)), field[3].Int != 0})
		}
	}
	t.keys = len(t.order)
	return err
}

// typeOfAffinity maps each affinity to a declared type that has that affinity.
var typeOfAffinity = map[byte]string{affBlob: "BLOB", affText: "TEXT", affNumeric: "NUMERIC",
	affInteger: "INTEGER", affReal: "REAL"}

// readDefaults sets each column's Default: the value that SQLite returns for rows that were stored before the
// column was added. To find that value, it adds a column with the same default to a one-row scratch table, and
// reads the row.
//
// The value can differ from what an INSERT stores, because SQLite evaluates only literals, signs and casts for
// old rows.
func (db scratch) readDefaults(t *Table, defaults []string) error {
	for i, expression := range defaults {
		if expression == "" {
			continue
		}
		// SQLite reports DEFAULT (1+2) as 1+2, so restore the parentheses. Put a newline before the closing
		// one, in case the expression ends in a "--" comment. Leave a single word or string alone: DEFAULT abc
		// is valid, but DEFAULT (abc) is not.
		if all, _ := tokens(expression); len(all) != 1 || !all[0].IsName() {
			expression = "(" + expression + "\n)"
		}
		c := &t.Columns[i]
		err := db.define("t", "CREATE TABLE t(x, c "+typeOfAffinity[c.affinity]+" DEFAULT "+expression+"\n)")
		if err != nil {
			return err
		}
		rows, err := db.query("SELECT c FROM t")
		if len(rows) != 1 {
			return fmt.Errorf("default of column %q: %w", c.Name, cmp.Or(err, io.ErrUnexpectedEOF))
		}
		c.Default = rows[0][0]
	}
	return nil
}

// respellTypes restores the spelling that each column's type has in the CREATE TABLE statement. SQLite reports
// the standard type names in upper case, but consumers of change events get the declared spelling.
func (t *Table) respellTypes() {
	parsed, err := parseTable(t.Name, t.SQL, t.Root)
	if err != nil || len(parsed.Columns) != len(t.Columns) {
		return
	}
	letters := func(typ string) string { return Fold(strings.Join(strings.Fields(typ), "")) }
	for i, c := range parsed.Columns {
		if letters(c.Type) == letters(t.Columns[i].Type) {
			t.Columns[i].Type = c.Type
		}
	}
}
