package undo

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/testcluster/sqlarchive"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// history is a database with an archive.
type history struct {
	*sqlarchive.Builder
	t     *testing.T
	path  string
	store store.Store
}

func newHistory(t *testing.T, schema string) *history {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	h := &history{t: t, path: filepath.Join(t.TempDir(), "app.db")}
	var err error
	if h.store, err = dir.New(t.TempDir(), nil); err != nil {
		t.Fatal(err)
	}
	if h.Builder, err = sqlarchive.New(t.Context(), h.store, h.path, schema); err != nil {
		t.Fatalf("%s: %v", schema, err)
	}
	t.Cleanup(func() { h.Close() })
	return h
}

// commit archives one restore point for each part of a script. " | " separates the parts.
func (h *history) commit(script string) {
	h.t.Helper()
	for part := range strings.SplitSeq(script, " | ") {
		if err := h.Commit(part); err != nil {
			h.t.Fatalf("%s: %v", part, err)
		}
	}
}

// mistake commits a script, and adds its transactions to the options. With LookBack, it adds only the last.
func (h *history) mistake(script string, o Options) Options {
	h.t.Helper()
	o.First = h.TXID + 1
	h.commit(script)
	o.Last = h.TXID
	if o.LookBack {
		o.First = o.Last
	}
	return o
}

// undo returns the output of lsnode undo, and the reason for an exit status other than 0.
func (h *history) undo(o Options) (string, error) {
	h.t.Helper()
	if err := h.Flush(); err != nil {
		h.t.Fatal(err)
	}
	end, err := restore.NewSource(h.store, sqlarchive.Name).Plan(h.t.Context(), restore.Target{})
	if err != nil {
		h.t.Fatal(err)
	}
	timeline, err := replay.Open(h.t.Context(), h.store, end)
	if err != nil {
		h.t.Fatal(err)
	}
	if o.Dir == "" {
		o.Dir = h.t.TempDir()
	}
	o.Restore = func(flags string) string { return "lsnode restore app " + flags }
	o.Undo = func(flags string) string { return "lsnode undo app " + flags }
	result, err := Generate(h.t.Context(), timeline, o)
	if left, _ := os.ReadDir(o.Dir); len(left) > 0 {
		h.t.Errorf("temporary files remain: %v", left)
	}
	if err != nil {
		return "", err
	}
	defer result.Close()
	var out strings.Builder
	if err := result.Print(&out, ""); err != nil {
		h.t.Fatal(err)
	}
	return out.String(), result.Err()
}

// says reports whether the output contains a phrase, whatever its alignment, line breaks and comment marks.
func says(output, phrase string) bool {
	words := func(s string) string { return strings.Join(without(strings.Fields(s), []string{"--"}), " ") }
	return strings.Contains(words(output), words(phrase))
}

// undoCompletely requires status 0, and applies the SQL.
func (h *history) undoCompletely(o Options) {
	h.t.Helper()
	script, err := h.undo(o)
	if err != nil {
		h.t.Fatalf("%v:\n%s", err, script)
	}
	h.apply(script)
}

// checkSecondUndo archives an applied undo, and checks that the same command now changes nothing.
func (h *history) checkSecondUndo(o Options) {
	h.t.Helper()
	h.commit("SELECT 1")
	if script, err := h.undo(o); script == "" || !sqltext.IsEmpty(script) {
		h.t.Errorf("want a second undo without statements, got error %v and:\n%s", err, script)
	}
}

// advised returns the options of the first undo command in the result of [history.undo].
func (h *history) advised(output string, err error) (o Options) {
	h.t.Helper()
	if unrelated, ok := errors.AsType[*UnrelatedError](err); ok {
		output = unrelated.List()
	}
	command := regexp.MustCompile(`lsnode undo app (.*)`).FindStringSubmatch(output)
	if command == nil {
		h.t.Fatalf("the output has no next command: %v\n%s", err, output)
	}
	for flag := range slices.Chunk(strings.Fields(command[1]), 2) {
		switch value := flag[1]; flag[0] {
		case "--txid":
			if n, _ := fmt.Sscanf(value, "%d-%d", &o.First, &o.Last); n == 1 {
				o.Last = o.First
				o.LookBack = true
			}
		case "--table":
			o.Tables = append(o.Tables, value)
		case "--column":
			o.Columns = append(o.Columns, value)
		case "--include":
			o.Updates = o.Updates || value == "updates"
			o.Inserts = o.Inserts || value == "inserts"
		}
	}
	return o
}

// checkEquals compares the database with one that has run only the given scripts.
func (h *history) checkEquals(scripts ...string) {
	h.t.Helper()
	if got, want := dump(h.t, h.DB), dump(h.t, reference(h.t, scripts...)); !slices.Equal(got, want) {
		h.t.Errorf("the database lacks %.200q, and should not have %.200q", without(want, got), without(got, want))
	}
}

// shell runs a script with sqlite3, which continues after errors.
func (h *history) shell(script string) (string, error) {
	cmd := exec.Command("sqlite3", h.path)
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// apply runs a script, and checks that a second run fails and changes nothing.
func (h *history) apply(script string) {
	h.t.Helper()
	if out, err := h.shell(script); err != nil {
		h.t.Fatalf("sqlite3: %v: %s\n%s", err, out, script)
	}
	if !sqltext.IsEmpty(script) {
		h.checkRefused(script)
	}
}

func (h *history) checkRefused(script string) {
	h.t.Helper()
	before := dump(h.t, h.DB)
	if _, err := h.shell(script); err == nil {
		h.t.Errorf("an outdated script succeeded:\n%s", script)
	}
	if after := dump(h.t, h.DB); !slices.Equal(before, after) {
		h.t.Errorf("an outdated script removed %q and added %q:\n%s", without(before, after), without(after, before), script)
	}
}

// query returns each row as a list of literals.
func query(t *testing.T, db *sql.DB, statement string) (all []string) {
	t.Helper()
	conn, err := db.Conn(t.Context())
	s := &scratch{ctx: t.Context(), conn: conn, err: err}
	s.each(statement, func(row []any) { all = append(all, literals(row)) })
	if err := s.close(); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	return all
}

// dump returns the schema, and each row of an ordinary table after that table's name.
func dump(t *testing.T, db *sql.DB) []string {
	t.Helper()
	all := query(t, db, "SELECT sql "+userObjects)
	for _, name := range query(t, db, "SELECT name FROM pragma_table_list WHERE type = 'table' AND name NOT LIKE 'sqlite%'") {
		for _, row := range query(t, db, "SELECT * FROM "+name) {
			all = append(all, strings.Trim(name, "(')")+" "+row)
		}
	}
	slices.Sort(all)
	return all
}

func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

// reference returns a database that has run the given scripts.
func reference(t *testing.T, scripts ...string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite3", ":memory:?_foreign_keys=1")
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { db.Close() })
	for _, script := range scripts {
		if _, err := db.Exec(strings.ReplaceAll(script, " | ", ";")); err != nil {
			t.Fatalf("%s: %v", script, err)
		}
	}
	return db
}
