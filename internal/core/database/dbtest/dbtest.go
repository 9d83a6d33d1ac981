// Package dbtest provides helpers for the tests of a node and its databases: SQLite applications that run
// in separate processes, assertions and timeouts.
package dbtest

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Soon is a generous timeout for something that must happen. Briefly is how long to wait before concluding
// that something did not happen.
const (
	Soon    = time.Minute
	Briefly = 50 * time.Millisecond
)

// Within fails the test unless done is closed within [Soon].
func Within(t *testing.T, done <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(Soon):
		t.Fatalf("%s: not within %s", what, Soon)
	}
}

func output(name string, args ...string) (out []byte, err error) {
	virtualtest.InRealTime(func() { out, err = exec.Command(name, args...).CombinedOutput() })
	return out, err
}

// Run runs a command and returns its trimmed output. It stops the test if the command fails.
func Run(t *testing.T, name string, args ...string) string {
	t.Helper()
	testenv.Tool(t, name)
	out, err := output(name, args...)
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// SQLite runs statements in the sqlite3 shell and returns the output. It uses a separate process because
// closing a database's descriptor in this one would drop SQLite's locks.
func SQLite(t *testing.T, path, sql string) string {
	t.Helper()
	return Run(t, "sqlite3", "-bail", "-cmd", ".timeout 10000", path, sql)
}

// TrySQLite is like [SQLite] for statements that may fail, in which case it returns the error text.
func TrySQLite(path, sql string) string {
	out, err := output("sqlite3", "-bail", "-cmd", ".timeout 10000", path, sql)
	if err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// CreateTable creates a WAL-mode database with an empty table t.
func CreateTable(t *testing.T, path string) {
	t.Helper()
	SQLite(t, path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
}

// Application is a sqlite3 shell that keeps a database open, so that SQLite does not delete the WAL when
// lsnode closes the database.
type Application struct {
	t    *testing.T
	cmd  *exec.Cmd
	in   io.WriteCloser
	out  *bufio.Scanner
	runs int
}

// NewApplication starts a shell on the database, with automatic checkpoints disabled. It is killed when the
// test ends.
func NewApplication(t *testing.T, path string) *Application {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	a := &Application{t: t, cmd: exec.Command("sqlite3", path)}
	var err error
	a.in, err = a.cmd.StdinPipe()
	testenv.Must(t, err)
	out, err := a.cmd.StdoutPipe()
	testenv.Must(t, err)
	a.cmd.Stderr = a.cmd.Stdout
	a.out = bufio.NewScanner(out)
	testenv.Must(t, a.cmd.Start())
	t.Cleanup(a.Kill)
	a.Run(".timeout 10000")
	a.Run("PRAGMA wal_autocheckpoint=0;")
	return a
}

// Run executes statements and returns their output, including error messages.
func (a *Application) Run(sql string) string {
	a.t.Helper()
	a.runs++
	end := fmt.Sprintf("done-%d", a.runs)
	_, err := fmt.Fprintf(a.in, "%s\n.print %s\n", sql, end)
	testenv.Must(a.t, err)
	var lines []string
	for a.out.Scan() {
		if a.out.Text() == end {
			return strings.Join(lines, "\n")
		}
		lines = append(lines, a.out.Text())
	}
	a.t.Fatalf("the application ended: %v", lines)
	return ""
}

// Insert inserts each value into table t in its own transaction.
func (a *Application) Insert(rows ...int) {
	a.t.Helper()
	for _, n := range rows {
		if out := a.Run(fmt.Sprintf("INSERT INTO t VALUES(%d);", n)); out != "" {
			a.t.Fatalf("insert %d: %s", n, out)
		}
	}
}

// Kill kills the shell, which leaves the -wal and -shm files behind.
func (a *Application) Kill() {
	if a.cmd.ProcessState == nil {
		_ = a.cmd.Process.Kill()
		_ = a.cmd.Wait()
	}
}

// Quit exits the shell cleanly. If it had the last connection, SQLite removes the WAL.
func (a *Application) Quit() {
	a.t.Helper()
	testenv.Must(a.t, a.in.Close())
	_ = a.cmd.Wait() // Ignore the exit status, which only shows whether an earlier statement failed.
}

// Rows checks the database's integrity from another process, and returns the sorted values of table t,
// separated by spaces.
func Rows(t *testing.T, path string) string {
	t.Helper()
	if got := SQLite(t, path, "PRAGMA integrity_check"); got != "ok" {
		t.Errorf("%s: %s", path, got)
	}
	return SQLite(t, path, "SELECT group_concat(a,' ') FROM (SELECT a FROM t ORDER BY a)")
}

// WantRows fails the test unless [Rows] returns want.
func WantRows(t *testing.T, path, want string) {
	t.Helper()
	if got := Rows(t, path); got != want {
		t.Errorf("%s has %q, want %q", path, got, want)
	}
}

// At returns a position with a fake checksum derived from txid.
func At(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag | walstream.Checksum(txid)}
}

// WantOutput fails the test unless got equals want.
func WantOutput(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("it says %q, want %q", got, want)
	}
}

// Content returns a copy of the database's current pages, and their checksums.
func Content(t *testing.T, path string) (io.ReaderAt, *pagesum.Table) {
	t.Helper()
	kept := filepath.Join(t.TempDir(), "kept.db")
	SQLite(t, path, ".backup "+kept)
	text, err := os.ReadFile(kept)
	testenv.Must(t, err)
	size := int(text[16])<<8 | int(text[17])
	sums := pagesum.New(uint32(size))
	for no := 1; no*size <= len(text); no++ {
		sums.Set(uint32(no), pagesum.Page(uint32(no), text[(no-1)*size:no*size]))
	}
	return strings.NewReader(string(text)), sums
}
