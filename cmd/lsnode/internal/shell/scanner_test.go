package shell

import (
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
)

// scanAll reads the script byte by byte, so that every token spans several reads.
func scanAll(t *testing.T, script string) (all []statement) {
	t.Helper()
	for s := newScanner(iotest.OneByteReader(strings.NewReader(script))); ; {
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

func TestIsComplete(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, "SELECT 1; -- x": true, ".tables": true, "CREATE TRIGGER t BEGIN SELECT 1; END;\n": true,
		"SELECT 1": false, "SELECT ';": false, "SELECT 1; /* x": false, "CREATE TRIGGER t BEGIN SELECT 1;": false,
	} {
		if got := isComplete(text); got != want {
			t.Errorf("isComplete(%q) = %v", text, got)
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
		if got := string(appendReal(nil, f)); got != want || math.IsNaN(f) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
