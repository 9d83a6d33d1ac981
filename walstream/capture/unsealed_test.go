package capture_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// unsealedSQL opens a transaction whose frames SQLite up to 3.49 writes without checksums. It does not
// commit.
const unsealedSQL = `pragma cache_size=10; begin immediate; savepoint s;
with recursive n(i) as (select 1 union all select i+1 from n where i<100) insert into t(v) select randomblob(900) from n;
update t set v=randomblob(900) where k>60; rollback to s; release s; insert into log values(1);
`

// openShell starts a sqlite3 shell that has the database open until it is killed. run returns once
// the statements are done.
func openShell(t *testing.T, path string) (run func(sql string), kill func()) {
	t.Helper()
	cmd := exec.Command("sqlite3", path)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	kill = func() {
		if cmd.ProcessState == nil {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}
	t.Cleanup(kill)
	lines := bufio.NewScanner(out)
	return func(sql string) {
		t.Helper()
		if _, err := io.WriteString(in, sql+"\n.print done\n"); err != nil {
			t.Fatal(err)
		}
		for lines.Scan() {
			if lines.Text() == "done" {
				return
			}
		}
		t.Fatalf("the shell ended in %q", sql)
	}, kill
}

// recoveredRows returns the IDs in the log table that survive WAL recovery without the wal-index.
func recoveredRows(t *testing.T, path string) string {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "copy.db")
	// copy in a subprocess; closing the files here would drop SQLite's locks
	for _, suffix := range []string{"", "-wal"} {
		if out, err := exec.Command("cp", path+suffix, copied+suffix).CombinedOutput(); err != nil {
			t.Fatalf("cp: %v: %s", err, out)
		}
	}
	return shell(t, copied, "select group_concat(id) from log")
}

// hasLockWaiter reports whether a process is waiting for a lock on the -shm file.
func (w *fixture) hasLockWaiter() bool {
	st, err := w.db.Shm().Stat()
	if err != nil {
		w.t.Fatal(err)
	}
	locks, err := os.ReadFile("/proc/locks")
	if err != nil {
		w.t.Fatal(err)
	}
	for line := range strings.Lines(string(locks)) {
		if strings.Contains(line, "->") && strings.Contains(line, fmt.Sprintf(":%d ", st.Sys().(*syscall.Stat_t).Ino)) {
			return true
		}
	}
	return false
}

// requireUnsealed skips the test if this version of SQLite wrote all frame checksums.
func (w *fixture) requireUnsealed() {
	w.t.Helper()
	h, err := w.db.Header(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	if found, err := sqlitefile.HasUnsealed(w.db.Files(), h); err != nil || !found {
		w.t.Skipf("this version of SQLite writes no frames without checksums: %v", err)
	}
}

// Close adds the checksums that SQLite omitted from WAL frames, even if those frames were first read by
// Snapshot rather than by a regular poll.
func TestSnapshotReadsUnsealedFirst(t *testing.T) {
	t.Parallel()
	w := newRebasedFixture(t, func(c *capture.Config) { c.Interval = time.Hour }) // no polling while Snapshot waits
	run, kill := openShell(t, w.path)
	run(unsealedSQL)
	done := make(chan error, 1)
	go func() {
		s, _, _, err := w.c.Snapshot(t.Context())
		if err == nil {
			err = s.Close()
		}
		done <- err
	}()
	eventually(t, "the snapshot waits for it", w.hasLockWaiter)
	run("commit;")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	w.requireUnsealed()
	kill()
	if err := w.c.Close(); err != nil { // everything is shipped, so only Close is left to add the checksums
		t.Fatal(err)
	}
	if got := recoveredRows(t, w.path); got != "1" {
		t.Errorf("without the wal-index the log has the rows %q, want 1", got)
	}
}

// Capture adds missing checksums to frames that were written before it started. Flush does not succeed
// until they are added, which requires the write lock.
func TestUnsealedBeforeCapture(t *testing.T) {
	t.Parallel()
	w := newFixture(t, newDatabase(t))
	run, kill := openShell(t, w.path)
	// until the missing checksums are added, WAL recovery would keep only row 0
	run("insert into log values(0);" + unsealedSQL + "commit;")
	w.requireUnsealed()
	w.start(func(c *capture.Config) { c.Poll, c.RestAfter = 10*time.Millisecond, time.Hour })
	if _, err := w.c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := recoveredRows(t, w.path); got != "0,1" {
		t.Errorf("without the wal-index the log has the rows %q, want 0,1", got)
	}
	run(strings.ReplaceAll(unsealedSQL, "values(1)", "values(2)") + "commit; begin immediate;")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := w.c.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) && recoveredRows(t, w.path) != "0,1,2" {
		t.Errorf("flushed, though without the wal-index a commit is lost: %v", err)
	}
	kill()
	eventually(t, "checksums", func() bool { return recoveredRows(t, w.path) == "0,1,2" })
	w.finish([]int64{0, 1, 2})
}
