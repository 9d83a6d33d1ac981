//go:build linux && cgo

package rows

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestDefaults checks that a column added to existing rows is decoded with the default value that SQLite
// reports.
//
// The pure Go parser, parseTable, must find the same default or mark it as unknown.
func TestDefaults(t *testing.T) {
	defaults := []string{
		"NULL", "0", "5", "-5", "+5", "007", "1_000", "2147483648", "-2147483648", "9223372036854775807",
		"-9223372036854775808", "9223372036854775808", "0x10", "-0x10", "0xffffffffffffffff", "0x100000000",
		"1.0", "-0.0", "1.50", ".5", "1e3", "1e999", "4.7e18", "'a'", "''", "'it''s'", "'5'", "' 5 '", "'5.0'", "'1e3'",
		"'1_0'", "'0x10'", "'1e999'", "'9223372036854775808'", "-'5'", "-'a'", "+'a'", "x'00ff'", "x''", "-x'35'", "-NULL",
		"TRUE", "false", "word", `"quoted"`, "[true]", "(5)", "((5))", "(-(5))", "(- -5)", "(-true)", "(5 -- five\n)",
		"(CAST(5 AS TEXT))", "(CAST('é' AS BLOB))", "(CAST('5.5x' AS INTEGER))",
		"7 REFERENCES t ON DELETE SET DEFAULT ON UPDATE CASCADE",
	}
	for _, encoding := range []string{"UTF-8", "UTF-16be"} {
		w := newFixture(t, 4096, "PRAGMA encoding='"+encoding+"'")
		for _, typ := range []string{"", "TEXT", "INT", "REAL", "NUMERIC", "BLOB"} {
			w.ops("DROP TABLE IF EXISTS t; CREATE TABLE t(id INTEGER PRIMARY KEY); INSERT INTO t VALUES(1)")
			for i, d := range defaults {
				w.must(fmt.Sprintf("ALTER TABLE t ADD COLUMN c%d %s DEFAULT %s", i, typ, d))
			}
			// This call runs the statement and then checks that the decoded rows, including their default
			// values, equal the rows that SQLite returns.
			w.ops("ALTER TABLE t ADD COLUMN team REFERENCES t ON DELETE SET DEFAULT ON UPDATE CASCADE")
			table := w.tracker.Tables()[0]
			parsed, err := parseTable(table.Name, table.SQL, table.Root)
			if err != nil {
				t.Fatal(err)
			}
			for i, c := range parsed.Columns {
				if want := table.Columns[i].Default; !c.defaultUnknown && !c.Default.Equal(want) {
					t.Errorf("column %s %s: the parser gives %v, SQLite %v", c.Name, typ, c.Default, want)
				}
			}
		}
	}
}

// TestTableDefinitions checks that rows of tables with unusual definitions are decoded correctly, and that
// parseTable describes those tables as SQLite does.
func TestTableDefinitions(t *testing.T) {
	w := newFixture(t, 4096)
	for _, definition := range []string{
		"(a TEXT, b, PRIMARY KEY((a)))",
		"(a integer, b, PRIMARY KEY((a)))",
		"(a INTEGER PRIMARY KEY DESC, b VARCHAR(10, 2))",
		"(a INTEGER, b, PRIMARY KEY(a DESC))",
		"(a INT UNIQUE PRIMARY KEY, b ANY DEFAULT '5') STRICT",
		"(a, b, PRIMARY KEY((b COLLATE NOCASE) DESC, 'a', b, b)) WITHOUT ROWID",
		"(a INTEGER PRIMARY KEY DESC, b) WITHOUT ROWID",
		"(v AS (a+1), a, s REAL AS (a*2) STORED, b PRIMARY KEY) WITHOUT ROWID",
		"(v AS (a+1), a INTEGER PRIMARY KEY AUTOINCREMENT, b DEFAULT CURRENT_TIMESTAMP)",
	} {
		for _, name := range []string{"pragma_index_list", `it's "t"`} {
			w.ops("CREATE TABLE " + quote(name) + definition + "; INSERT INTO " + quote(name) + "(a, b) VALUES(5, 'x')")
			table := w.tracker.Tables()[0]
			parsed, err := parseTable(table.Name, table.SQL, table.Root)
			if err != nil {
				t.Fatal(err)
			}
			for i := range parsed.Columns {
				parsed.Columns[i].collation = ""
			}
			if !reflect.DeepEqual(parsed, table) {
				t.Errorf("the parser gives\n%+v\nand SQLite\n%+v", parsed, table)
			}
			w.ops("DROP TABLE " + quote(name))
		}
	}
}

// TestApplicationDefinitions checks that a table can be described even if it uses collations and functions
// that only the application defines.
func TestApplicationDefinitions(t *testing.T) {
	table, err := describeTable("t", "CREATE TABLE t(a CHECK (valid(a)), b COLLATE icu PRIMARY KEY DEFAULT (uuid()), "+
		"c AS (slug(a)), d AS (slug(a)) STORED) WITHOUT ROWID", 2, utf8Text)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(table.record, []int{1, 0, 2}) || !slices.Equal(table.order, []keyOrder{{collation: "icu"}}) {
		t.Errorf("%+v", table)
	}
}

// TestDefinitionIsNotExecuted checks that describeTable does not execute the SQL statement that defines a
// table. It must reject extra statements and endless queries, and must not call the functions in a column's
// default.
func TestDefinitionIsNotExecuted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "created")
	const endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT max(i) FROM n"
	for sql, valid := range map[string]bool{
		"CREATE TABLE t(a); VACUUM INTO '" + file + "'":                         false,
		"CREATE TABLE t(a DEFAULT (zeroblob(900000000)), b AS (zeroblob(9e8)))": true,
		"CREATE TABLE t(a DEFAULT (load_extension('" + file + "')))":            true,
		"VACUUM INTO '" + file + "'":                                            false,
		"CREATE TABLE t AS " + endless:                                          false,
		"CREATE TABLE t(a DEFAULT ((" + endless + ")))":                         false,
		"CREATE VIEW t AS " + endless:                                           false,
		"CREATE VIRTUAL TABLE t USING fts4(a)":                                  false,
		"CREATE TABLE other(a)":                                                 false,
		"CREATE TABLE t(a\x00)":                                                 false,
		"CREATE TABLE t(a DEFAULT " + strings.Repeat("(-", 1e4) + "1))":         false,
		"": false,
	} {
		table, err := describeTable("t", sql, 2, utf8Text)
		if valid && (err != nil || table.Columns[0].Default.Kind != Null) || !valid && !errors.Is(err, ErrCorrupt) {
			t.Errorf("%.100q: %+v, %v", sql, table, err)
		}
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("a statement created a file")
	}
}
