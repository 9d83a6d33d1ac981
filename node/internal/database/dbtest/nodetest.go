// Package dbtest has what the tests of a node and of its databases share: applications in
// processes of their own, and limits for what is waited for.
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

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Soon is a generous limit for what has to happen, briefly a time in which what
// must not happen would have.
const (
	Soon    = time.Minute
	Briefly = 50 * time.Millisecond
)

// Within fails the test if done is not closed soon.
func Within(t *testing.T, done <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(Soon):
		t.Fatalf("%s: not within %s", what, Soon)
	}
}

func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func Run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// SQLite runs statements in the sqlite3 shell, a process of its own: closing a
// descriptor of a database in this one would drop the locks of SQLite.
func SQLite(t *testing.T, path, sql string) string {
	t.Helper()
	return Run(t, "sqlite3", "-bail", "-cmd", ".timeout 10000", path, sql)
}

// Ask is [SQLite] for statements that may fail: then it returns the reason.
func Ask(path, sql string) string {
	out, err := exec.Command("sqlite3", "-bail", "-cmd", ".timeout 10000", path, sql).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// Table makes an application's database.
func Table(t *testing.T, path string) {
	t.Helper()
	SQLite(t, path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
}

// Application is a sqlite3 shell that has the database open for as long as the
// test likes: so the WAL stays when lsnode goes.
type Application struct {
	t    *testing.T
	cmd  *exec.Cmd
	in   io.WriteCloser
	out  *bufio.Scanner
	runs int
}

func NewApplication(t *testing.T, path string) *Application {
	t.Helper()
	a := &Application{t: t, cmd: exec.Command("sqlite3", path)}
	var err error
	a.in, err = a.cmd.StdinPipe()
	Must(t, err)
	out, err := a.cmd.StdoutPipe()
	Must(t, err)
	a.cmd.Stderr = a.cmd.Stdout
	a.out = bufio.NewScanner(out)
	Must(t, a.cmd.Start())
	t.Cleanup(a.Kill)
	a.Run(".timeout 10000")
	a.Run("PRAGMA wal_autocheckpoint=0;")
	return a
}

// Run runs statements and returns what they print, errors too.
func (a *Application) Run(sql string) string {
	a.t.Helper()
	a.runs++
	end := fmt.Sprintf("done-%d", a.runs)
	_, err := fmt.Fprintf(a.in, "%s\n.print %s\n", sql, end)
	Must(a.t, err)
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

// Insert commits n rows, each in a transaction of its own.
func (a *Application) Insert(rows ...int) {
	a.t.Helper()
	for _, n := range rows {
		if out := a.Run(fmt.Sprintf("INSERT INTO t VALUES(%d);", n)); out != "" {
			a.t.Fatalf("insert %d: %s", n, out)
		}
	}
}

// Kill leaves -wal and -shm behind.
func (a *Application) Kill() {
	if a.cmd.ProcessState == nil {
		_ = a.cmd.Process.Kill()
		_ = a.cmd.Wait()
	}
}

// Quit ends it as applications do: the last one takes the WAL away.
func (a *Application) Quit() {
	a.t.Helper()
	Must(a.t, a.in.Close())
	_ = a.cmd.Wait() // its status is that of its last statement
}

// Rows returns the rows of a database as another process sees them.
func Rows(t *testing.T, path string) string {
	t.Helper()
	if got := SQLite(t, path, "PRAGMA integrity_check"); got != "ok" {
		t.Errorf("%s: %s", path, got)
	}
	return SQLite(t, path, "SELECT group_concat(a,' ') FROM (SELECT a FROM t ORDER BY a)")
}

func WantRows(t *testing.T, path, want string) {
	t.Helper()
	if got := Rows(t, path); got != want {
		t.Errorf("%s has %q, want %q", path, got, want)
	}
}

// At is a position whose checksum follows from the rest.
func At(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag | walstream.Checksum(txid)}
}

func WantSaid(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("it says %q, want %q", got, want)
	}
}

// Content returns a database as it is now: its pages and their checksums.
func Content(t *testing.T, path string) (io.ReaderAt, *pagesum.Table) {
	t.Helper()
	kept := filepath.Join(t.TempDir(), "kept.db")
	SQLite(t, path, ".backup "+kept)
	text, err := os.ReadFile(kept)
	Must(t, err)
	size := int(text[16])<<8 | int(text[17])
	sums := pagesum.New(uint32(size))
	for no := 1; no*size <= len(text); no++ {
		sums.Set(uint32(no), pagesum.Page(uint32(no), text[(no-1)*size:no*size]))
	}
	return strings.NewReader(string(text)), sums
}
