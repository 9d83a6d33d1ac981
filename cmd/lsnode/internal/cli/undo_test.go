//go:build linux && cgo

package cli

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/testcluster/sqlarchive"
)

// mistakenArchive returns the URL of an archive in which transaction 3 deletes two orders, among many sessions.
func mistakenArchive(t *testing.T) string {
	t.Helper()
	st, err := dir.New(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := sqlarchive.New(t.Context(), st, filepath.Join(t.TempDir(), "db"), `CREATE TABLE orders(id INTEGER PRIMARY KEY, v);
		CREATE TABLE "old notes"(v); CREATE TABLE sessions(id INTEGER PRIMARY KEY, v);
		WITH c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 3000) INSERT INTO sessions SELECT i, hex(randomblob(50)) FROM c`)
	if err != nil {
		t.Fatal(err)
	}
	scripts := []string{"INSERT INTO orders VALUES(1, 'lost'), (2, 'lost')", "DELETE FROM orders; DELETE FROM sessions WHERE id = 1",
		`DROP TABLE "old notes"; INSERT INTO sessions VALUES(1, 'new')`}
	for i := range 30 {
		scripts = append(scripts, fmt.Sprintf("DELETE FROM sessions WHERE id BETWEEN 2 AND %d", 50*i+3*i*i/2+10))
	}
	for _, script := range scripts {
		if err := b.Commit(script); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	return st.URL()
}

func TestFindAndUndoCommands(t *testing.T) {
	t.Parallel()
	url := mistakenArchive(t)
	const search = "changes app --from 2020-01-01T00:00:00Z --to now "
	for _, c := range []struct {
		args     string
		code     int
		out, err string // regular expressions
	}{
		{search + "--each", 0, `:03\.000  txid 3  orders 2 deleted: id=2, v=lost`, "before the start of the archive"},
		{search + "--each --json --table orders", 0, `^(.*"table":"orders","txid":[23],.*\n){4}$`, ""},
		{search + "--each --table order", 0, `^$`, "check the name"},
		{search + "--summary", 0, `:03 +2  lsnode undo app --archive file:\S+ --txid 3 --table orders\n`, ""},
		{search + "--summary", 0, `^(.*\n){5,24}.*table dropped  lsnode undo .* --txid 4 --table 'old notes'\n$`, ""},
		{search + "--summary", 0, `:03  run of 31s +\d+  lsnode undo .* --txid 3-34 --table sessions\n`, "steady traffic forms a run too"},
		{search + "--summary --each", 2, "", "cannot be used together"},
		{"changes app --each --from 2026-01-02T00:00:01Z --to 2026-01-02T00:00:02Z", 0, `^(.* added: .*\n){2}$`, ""},
		{"changes app --summary", 2, "", "require --from"},
		{"changes app --summary --from 1h --to 2h", 2, "", "later than"},
		{"changes app --from 2026-01-02T00:00:01Z --to now --table orders", 0, `^$`, "net difference"},
		{"changes app --from yesterday --summary", 0, "", `means \S+ 00:00:00`},
		{"restore app -o unused --timestamp yesterday", 2, "", "whole day"},
		{"undo app --txid 3", 2, `^$`, `orders: 2 deleted rows\n  sessions: 1 deleted row\n.*\n.*--txid 3 --table orders --table sessions\n.*pass --table`},
		{"undo app --txid 3-3 --table orders", 0, "", `lsnode undo app --archive \S+ --txid 3-3 --table orders --table sessions\n`},
		{"undo app --txid 3 --table orders --column v --column id", 0, "", `--include updates --column v --column id\n`},
		{"undo app --txid 3 --table orders --column w", 1, `^$`, `no column "w"`},
		{"undo app --txid 2-3 --table orders", 0, `\(2, 'lost'\)`, `(?s)transactions 2-3.*changed nothing.*lsnode sql app --time \d+m < undo.sql`},
		{"undo app --txid 3 --table sessions", 1, "CONFLICT", "incomplete"},
		{"undo app --txid 4 --table sessions --include updates,inserts", 0, `DELETE FROM "sessions"`, ""},
		{"undo app --txid 1", 1, `^$`, "no state before"},
		{"undo app --txid 99", 1, `^$`, "ends with transaction 34"},
		{"undo app --txid 4-3", 2, "", "ends before it starts"},
		{"undo app --txid 3-", 2, "", "invalid transaction"},
		{"undo app --txid 3 --include rows", 2, "", "--include must be"},
		{"undo app", 2, "", "--txid is required"},
	} {
		t.Run(c.args, func(t *testing.T) {
			got := call(t, nil, nil, append(strings.Fields(c.args), "--archive", url)...)
			if got.code != c.code {
				t.Errorf("exit status = %d, want %d: %s", got.code, c.code, got.err)
			}
			if !regexp.MustCompile(c.out).MatchString(got.out) {
				t.Errorf("stdout does not match %s:\n%.2000s", c.out, got.out)
			}
			if !regexp.MustCompile(c.err).MatchString(got.err) {
				t.Errorf("stderr does not match %s:\n%s", c.err, got.err)
			}
		})
	}
	var summary replay.Summary
	got := call(t, nil, nil, append(strings.Fields(search+"--summary --json --table sessions --archive"), url)...)
	if err := json.Unmarshal([]byte(got.out), &summary); err != nil || len(summary.Tables) != 1 {
		t.Fatalf("want the summary of one table as JSON: %v: %s", err, got.out)
	}
	if largest := summary.Tables[0].Deleted.Largest[0]; largest.TXID != 34 {
		t.Errorf("the largest deletion is %+v, want transaction 34", largest)
	}
}

// The output does not fit into the pipe, so each command is still running when it is interrupted.
func TestInterruptedFindAndUndoLeaveNoFiles(t *testing.T) {
	t.Parallel()
	url := mistakenArchive(t)
	for _, args := range []string{"changes app --each --from 2020-01-01T00:00:00Z", "undo app --txid 5-34"} {
		tmp := t.TempDir()
		cmd := exec.CommandContext(t.Context(), os.Args[0], append(strings.Fields(args), "--archive", url)...)
		cmd.Env = append(os.Environ(), asProgram+"=1", "TMPDIR="+tmp)
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err == nil {
			_, err = bufio.NewReader(out).ReadString('\n')
		}
		if err == nil {
			err = cmd.Process.Signal(os.Interrupt)
		}
		if err != nil {
			t.Fatal(err)
		}
		if cmd.Wait() == nil {
			t.Errorf("%s succeeded although it was interrupted", args)
		}
		if left, _ := os.ReadDir(tmp); len(left) > 0 {
			t.Errorf("%s left %v behind", args, left)
		}
	}
}

func TestPrintedUndoCommandAcceptsANameWithAHyphen(t *testing.T) {
	flags := archiveFlags{Archive: []archiveURL{"file:///a b"}}
	got := flags.commandOnSource("undo", "-shop")("--txid 7")
	if want := "lsnode undo --archive 'file:///a b' --txid 7 -- -shop"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

// Without its manifest, an epoch's directory has the layout of a Litestream replica.
func TestUndoAdvisesSQLite3ForALitestreamArchive(t *testing.T) {
	t.Parallel()
	replica := t.TempDir()
	segments := filepath.Join(strings.TrimPrefix(mistakenArchive(t), "file://"), "app", "0000000000000001", "ltx")
	if err := os.Rename(segments, filepath.Join(replica, "ltx")); err != nil {
		t.Fatal(err)
	}
	got := call(t, nil, nil, "undo", "file://"+replica, "--txid", "3", "--table", "orders")
	if got.code != 0 || !strings.Contains(got.err, "apply it with:\n  sqlite3 ") {
		t.Errorf("exit status = %d, want 0 and an sqlite3 command: %s", got.code, got.err)
	}
}

func TestOutputBesideAnUnreadableDestinationIsNoSuccess(t *testing.T) {
	t.Parallel()
	archives := []string{"--archive", mistakenArchive(t), "--archive", "file://" + t.TempDir()} // the second is not mounted
	const search = "changes app --table orders --from 2026-01-02T00:00:02.5Z --to "
	for args, wantCode := range map[string]int{
		"undo app --txid 3 --table orders":     1,
		search + "now":                         1,
		search + "now --each":                  1,
		search + "now --summary":               1,
		search + "2026-01-02T00:00:05Z":        0,
		search + "2026-01-02T00:00:05Z --each": 0,
	} {
		got := call(t, nil, nil, append(strings.Fields(args), archives...)...)
		if got.code != wantCode || strings.Contains(got.err, "may be outdated") != (wantCode == 1) {
			t.Errorf("%s: exit status = %d, want %d: %s", args, got.code, wantCode, got.err)
		}
		if !strings.Contains(got.out, "orders") {
			t.Errorf("%s: the output lacks the readable changes: %s", args, got.out)
		}
	}
}
