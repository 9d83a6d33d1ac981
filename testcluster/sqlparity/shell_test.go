package sqlparity

import (
	"bytes"
	"encoding/hex"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// result is the result of one successful statement.
type result struct {
	rows    [][]any
	changed int64
}

// outcome is the result of running a group of statements: one result per successful statement, and the error
// that stopped the group.
type outcome struct {
	results []result
	// failure is the error text, and is normally empty if every statement succeeded. A terminal session is the
	// exception. It always stores its whole screen output here, and the caller decides whether a statement
	// failed.
	failure string
}

var (
	// quotedValue matches one value, and the separator after it, in the output of the shell's quote mode.
	quotedValue = regexp.MustCompile(`^('(?:[^']|'')*'|X'[0-9a-fA-F]*'|[^,\n']+)([,\n])`)
	// shellError extracts SQLite's error message from the standard error of the sqlite3 shell.
	shellError = regexp.MustCompile(`error near line \d+: (.*?)(?: \(\d+\))?\n`)
)

// runShell opens the database at path in the sqlite3 shell. It runs the setup commands and then the given
// statements, and stops at the first error.
func runShell(t *testing.T, path, setup string, u unit) (o outcome) {
	t.Helper()
	const marker = "end of statement"
	script := ".timeout 20000\n.mode quote\n" + setup + "\n"
	for _, s := range u {
		script += s.inline() + ";\nSELECT '" + marker + "', changes();\n"
	}
	shell := exec.CommandContext(t.Context(), "sqlite3", "-bail", "-batch", "-init", "/dev/null", path)
	var stderr bytes.Buffer
	shell.Stdin, shell.Stderr = strings.NewReader(script), &stderr
	out, err := shell.Output()
	if err != nil {
		m := shellError.FindStringSubmatch(stderr.String())
		if m == nil {
			t.Fatalf("sqlite3 %s: %v: %s", path, err, &stderr)
		}
		o.failure = m[1]
	}
	var (
		rows [][]any
		row  []any
	)
	for len(out) > 0 {
		m := quotedValue.FindSubmatch(out)
		if m == nil {
			t.Fatalf("cannot parse the output of sqlite3: %.200q", out)
		}
		out, row = out[len(m[0]):], append(row, unquote(t, string(m[1])))
		if m[2][0] == ',' {
			continue
		}
		if row[0] == marker {
			o.results, rows = append(o.results, result{rows, row[1].(int64)}), nil
		} else {
			rows = append(rows, row)
		}
		row = nil
	}
	return o
}

// unquote converts a value that the sqlite3 shell printed in ".mode quote" to a Go value.
func unquote(t *testing.T, text string) any {
	t.Helper()
	switch {
	case text == "NULL":
		return nil
	case text[0] == '\'':
		return strings.ReplaceAll(text[1:len(text)-1], "''", "'")
	case text[0] == 'X':
		b, _ := hex.DecodeString(text[2 : len(text)-1]) // quotedValue has checked the digits
		return b
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil && f == 0 { // Ignore a range error on overflow: f is then infinity, as intended.
		t.Fatalf("cannot parse the value %q of sqlite3", text)
	}
	return f
}
