package shell

import (
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/internal/sql/shell/sqlitecomplete"
)

func scanAll(t *testing.T, script string) (all []statement) {
	t.Helper()
	for s := newScanner(strings.NewReader(script)); ; {
		st, err := s.scan()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatalf("%q: %v", script, err)
		}
		all = append(all, st)
	}
}

// The scanner and sqlite3_complete agree on every prefix of random token sequences.
func TestScannerMatchesSQLite(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	tokens := []string{";", ";", "; end", " ", "\n", "\t", "create ", "CREATE TRIGGER ", "temp ", "Temporary ", "trigger", "END", "explain ",
		"x", "1", "é", "$", "'", "';'", `"`, "`", "[", "]", "-", "--", "-- ;\n", "/", "*", "/*", "*/", "/* ; */"}
	for range 5000 {
		text := ";" // sqlite3_complete wants at least one semicolon
		for range 14 {
			text += tokens[random.IntN(len(tokens))]
			if got, want := isComplete(text+"\n"), sqlitecomplete.Complete(text+"\n"); got != want {
				t.Fatalf("isComplete(%q) = %v, want %v", text, got, want)
			}
		}
	}
}

func TestScannerLocatesAndClassifies(t *testing.T) {
	got := scanAll(t, "\ufeff-- caf\xe9\r\nPRAGMA foreign_keys=OFF;;begin;\n.schema a;b\n/* x\n*/ with a as (select 1)\ndelete from t;\n"+
		"WITH a AS (SELECT replace(1, 2, 3)) SELECT /* \xe9 */ 1;rollback to a;\nROLLBACK")
	want := []statement{
		{text: "PRAGMA foreign_keys=OFF;", kind: kindOther, number: 1, line: 2},
		{text: "begin;", kind: kindBegin, number: 2, line: 2},
		{text: ".schema a;b", kind: kindDot, number: 3, line: 3},
		{text: "with a as (select 1)\ndelete from t;", kind: kindWrite, number: 4, line: 5},
		{text: "WITH a AS (SELECT replace(1, 2, 3)) SELECT /* \ufffd */ 1;", kind: kindQuery, number: 5, line: 7},
		{text: "rollback to a;", kind: kindRelease, number: 6, line: 7},
		{text: "ROLLBACK", kind: kindRollback, number: 7, line: 8},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestSplit(t *testing.T) {
	for _, tt := range []struct {
		open bool
		want string // "|" separates batches, and "*" marks a read-only transaction
	}{
		{false, "DELETE;DELETE;|SELECT;SELECT;|DELETE;"},
		{false, "SELECT;|BEGIN;SELECT;DELETE;SELECT;COMMIT;|SELECT;"},
		{false, "DELETE;*BEGIN;|SELECT;SELECT;|COMMIT;DELETE;"},
		{false, "BEGIN IMMEDIATE;|SELECT;|COMMIT;"},
		{false, "BEGIN;|SELECT;"},
		{true, "SELECT;DELETE;COMMIT;|SELECT;"},
	} {
		var parts []string
		for _, b := range split(scanAll(t, strings.NewReplacer("|", "", "*", "").Replace(tt.want)), tt.open) {
			part := ""
			for _, st := range b {
				if st.readOnly {
					part += "*"
				}
				part += st.text
			}
			parts = append(parts, part)
		}
		if got := strings.Join(parts, "|"); got != tt.want {
			t.Errorf("got %s, want %s", got, tt.want)
		}
	}
}

func TestFormatReal(t *testing.T) {
	for _, want := range []string{"0.0", "1234567.89", "20000000.0", "999999999999999.0", "1.0e+15", "0.0001", "1.0e-05",
		"-1.5e+300", "0.30000000000000004", "5.0e-324", "Inf", "-Inf"} {
		f, _ := strconv.ParseFloat(want, 64)
		if got := formatReal(f); got != want || math.IsNaN(f) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
