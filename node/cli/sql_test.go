package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// The shell detects the end of a statement, ignoring semicolons inside quotes, comments and trigger bodies.
func TestStatementIsComplete(t *testing.T) {
	for text, want := range map[string]bool{
		"SELECT 1;":                  true,
		"SELECT 1":                   false,
		"SELECT 1; -- all":           true,
		"SELECT ';":                  false,
		"SELECT ';'":                 false,
		"SELECT 'it''s;';\n":         true,
		"SELECT \";\" FROM [a;b];":   true,
		"/* SELECT 1;":               false,
		"/* a */ SELECT 1 /* ; */":   false,
		"BEGIN; UPDATE t SET x = 1;": true,
		"CREATE TABLE t(x);":         true,
		"CREATE TRIGGER a AFTER INSERT ON t BEGIN DELETE FROM t;":           false,
		"create temp trigger a after insert on t begin delete from t; end;": true,
	} {
		if got := endsStatement(text); got != want {
			t.Errorf("%q is complete: %v", text, got)
		}
	}
}

func TestDotCommands(t *testing.T) {
	for line, want := range map[string]string{".tables": "type IN ('table', 'view')", ".schema it's": "tbl_name = 'it''s'", ".schema": "sql IS NOT NULL ORDER"} {
		if got, err := dotCommand(line); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %s, %v", line, got, err)
		}
	}
	if _, err := dotCommand(".quit"); !errors.Is(err, io.EOF) {
		t.Errorf(".quit: %v", err)
	}
	if _, err := dotCommand(".nosuch"); err == nil || !strings.Contains(err.Error(), ".tables") {
		t.Errorf(".nosuch: %v", err)
	}
}

// Rows print correctly as a table and as CSV, and JSON keeps all digits of a large integer. The table
// replaces control characters with question marks; CSV keeps them.
func TestRows(t *testing.T) {
	r := &hrana.StmtResult{Cols: []hrana.Col{{Name: "id"}, {Name: "STATE"}, {Name: "x"}}, Rows: [][]hrana.Value{
		{hrana.ValueOf(int64(9007199254740993)), hrana.ValueOf("ok\x1b[2J"), hrana.ValueOf(nil)},
		{hrana.ValueOf(0.5), hrana.ValueOf("a,b"), hrana.ValueOf([]byte{1, 255})},
	}}
	all := hrana.BatchResult{Results: []*hrana.StmtResult{r}, Errors: []*hrana.Error{nil}}
	for want, show := range map[string]func(*sqlSession) error{
		"id                STATE   x\n9007199254740993  ok?[2J  NULL\n0.5               a,b     x'01ff'\n": func(s *sqlSession) error { return s.show(r) },
		"id,STATE,x\n9007199254740993,ok\x1b[2J,\n0.5,\"a,b\",\x01\xff\n":                                  func(s *sqlSession) error { return s.showCSV(r) },
		"9007199254740993,": func(s *sqlSession) error { return s.showJSON(all) },
	} {
		var out strings.Builder
		if err := show(&sqlSession{sqlCmd: &sqlCmd{}, app: &app{out: &out, err: io.Discard}}); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%q, %v, want %q", out.String(), err, want)
		}
	}
}
