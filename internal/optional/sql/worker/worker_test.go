package worker_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/optional/sql/engine"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "worker" {
		_ = engine.Main()
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// fixture is a Worker with a test database.
type fixture struct {
	*worker.Worker
	t    *testing.T
	path string
	// group is the process group ID of the running worker process, or 0 if there is none.
	group   atomic.Int64
	started atomic.Int64
	limits  worker.Limits
	// guardKills stands for the guard's count of kills.
	guardKills atomic.Uint64
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	b := &fixture{t: t, path: filepath.Join(t.TempDir(), "app.db")}
	db, err := sql.Open("sqlite3", b.path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec("PRAGMA journal_mode = WAL; CREATE TABLE t(x)"); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	b.Worker = &worker.Worker{
		Command: []string{os.Args[0], "worker"}, Output: io.Discard,
		Group: func(pgid int) { b.group.Store(int64(pgid)) }, Started: func() { b.started.Add(1) },
		GuardKills: b.guardKills.Load,
	}
	t.Cleanup(b.Kill)
	return b
}

func always() bool { return true }

func (b *fixture) run(statement string) (string, error) {
	a, err := b.Run(context.Background(), worker.Task{Path: b.path, Primary: true, Write: true, Time: time.Minute, Limits: b.limits},
		[]byte(`{"requests":[{"type":"execute","stmt":{"sql":"`+statement+`"}}]}`), always)
	return string(a.Body), err
}

func TestLateRequestDoesNotRestartAClosedWorker(t *testing.T) {
	b := newFixture(t)
	_, err := b.run("SELECT 1")
	testenv.Must(t, err)
	b.Close()
	if _, err := b.run("SELECT 1"); !errors.Is(err, worker.ErrUnavailable) {
		t.Errorf("Run() after Close = %v, want %v", err, worker.ErrUnavailable)
	}
	if started := b.started.Load(); started != 1 {
		t.Errorf("%d processes have started, want 1", started)
	}
}

// TestKilledAtAnyInstant checks that killing the process mid-statement leaves no partial write, and that
// the next request starts a new process.
func TestKilledAtAnyInstant(t *testing.T) {
	b := newFixture(t)
	if got, err := b.run("INSERT INTO t VALUES(1)"); err != nil || !strings.Contains(got, `"affected_row_count":1`) {
		t.Fatal(got, err)
	}
	ended := make(chan error, 1)
	go func() {
		_, err := b.run("INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT i FROM n")
		ended <- err
	}()
	for b.locked() == nil {
		time.Sleep(time.Millisecond)
	}
	b.Kill()
	if err := <-ended; !errors.Is(err, worker.ErrKilled) {
		t.Errorf("the statement has come to %v", err)
	}
	if b.group.Load() != 0 {
		t.Error("the guard would kill another process")
	}
	if got, err := b.run("SELECT count(*) FROM t"); err != nil || !strings.Contains(got, `"value":"1"`) {
		t.Errorf("after it: %s, %v", got, err)
	}
	if b.started.Load() != 2 {
		t.Errorf("%d processes were started", b.started.Load())
	}
}

// A kill by the guard is not a crash, but a later process can still crash.
func TestGuardKillDiffersFromCrash(t *testing.T) {
	b := newFixture(t)
	for _, byGuard := range []bool{true, false} {
		ended := make(chan error, 1)
		go func() {
			_, err := b.run("INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT i FROM n")
			ended <- err
		}()
		testenv.Eventually(t, "the statement runs", func() bool { return b.locked() != nil })
		if byGuard {
			b.guardKills.Add(1)
		}
		testenv.Must(t, syscall.Kill(int(b.group.Load()), syscall.SIGKILL))
		if err := <-ended; err == nil || errors.Is(err, worker.ErrKilled) != byGuard {
			t.Errorf("killed by the guard: %v; error: %v", byGuard, err)
		}
		b.Kill() // waits until the process has released its lock
	}
}

// locked returns an error while another connection holds the write lock.
func (b *fixture) locked() error {
	db, err := sql.Open("sqlite3", "file:"+b.path+"?_busy_timeout=0&_txlock=immediate")
	if err != nil {
		b.t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.Begin()
	if err == nil {
		_ = tx.Rollback()
	}
	return err
}

// TestMemory checks that a query cannot exceed the configured memory limit.
func TestMemory(t *testing.T) {
	b := newFixture(t)
	b.limits.Memory = 4 << 20
	const large = "SELECT length(hex(zeroblob(5000000)))"
	if got, err := b.run(large); err != nil || !strings.Contains(got, "SQLITE_NOMEM") {
		t.Errorf("%s, %v", got, err)
	}
	b.limits.Memory = 64 << 20
	if got, err := b.run(large); err != nil || !strings.Contains(got, `"10000000"`) {
		t.Errorf("%s, %v", got, err)
	}
}

// When a primary steps down, an open transaction gets until a deadline to finish. Then the worker process is
// killed, which releases the write lock.
//
// The test also checks that Run refuses a request once its caller reports that SQL is no longer allowed.
func TestEnd(t *testing.T) {
	b := newFixture(t)
	if got, err := b.run("BEGIN IMMEDIATE"); err != nil || strings.Contains(got, `"error"`) {
		t.Fatal(got, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	b.Drain(ctx)
	if ctx.Err() == nil {
		t.Error("an open transaction got no time")
	}
	if err := b.locked(); err != nil {
		t.Errorf("the lock is held still: %v", err)
	}
	if _, err := b.Run(t.Context(), worker.Task{Path: b.path, Primary: true, Write: true}, nil, func() bool { return false }); !errors.Is(err, worker.ErrUnavailable) {
		t.Errorf("a process is started for a term that is over: %v", err)
	}
}

// A request that races with Drain either completes or is rejected without running. None has an unknown
// outcome.
func TestDrainLeavesNoRequestInDoubt(t *testing.T) {
	b := newFixture(t)
	var (
		clients   sync.WaitGroup
		stop      atomic.Bool
		committed atomic.Int64
	)
	for range 8 {
		clients.Go(func() {
			for !stop.Load() {
				a, err := b.Run(t.Context(), worker.Task{Path: b.path, Primary: true, Write: true, Time: time.Minute},
					[]byte(`{"requests":[{"type":"execute","stmt":{"sql":"INSERT INTO t VALUES(1)"}},{"type":"close"}]}`), always)
				if err != nil && !errors.Is(err, worker.ErrUnavailable) {
					t.Error(err)
				}
				if a.Commits {
					committed.Add(1)
				} else {
					time.Sleep(100 * time.Microsecond)
				}
			}
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range 5 {
		for goal := committed.Load() + 20; committed.Load() < goal && ctx.Err() == nil; {
			time.Sleep(time.Millisecond)
		}
		b.Drain(ctx)
	}
	stop.Store(true)
	clients.Wait()
	want := fmt.Sprintf(`"value":"%d"`, committed.Load())
	if got, err := b.run("SELECT count(*) FROM t"); err != nil || ctx.Err() != nil || !strings.Contains(got, want) {
		t.Errorf("got %s, %v, %v; want %s", got, err, ctx.Err(), want)
	}
}

// sortRows is a query that sorts the given number of rows of 1 kB.
const sortRows = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT %d) SELECT count(*) FROM (SELECT randomblob(1000) v FROM n GROUP BY v)"

func TestSortLargerThanMemoryUsesFiles(t *testing.T) {
	b := newFixture(t)
	b.limits.Memory, b.TempDir = 8<<20, t.TempDir()
	if got, err := b.run(fmt.Sprintf(sortRows, 12000)); err != nil || !strings.Contains(got, `"12000"`) {
		t.Errorf("%s, %v", got, err)
	}
}

// A sort that would fit on the disk fails if it would leave less than half of it free.
func TestSortLeavesDiskSpace(t *testing.T) {
	b := newFixture(t)
	b.limits.Memory, b.TempDir = 8<<20, t.TempDir()
	if err := unix.Mount("tmpfs", b.TempDir, "tmpfs", 0, "size=32m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(b.TempDir, unix.MNT_DETACH) })
	for _, rows := range []int{24000, 10000, 10000} {
		got, err := b.run(fmt.Sprintf(sortRows, rows))
		if want := map[int]string{24000: "SQLITE_FULL", 10000: `"10000"`}[rows]; err != nil || !strings.Contains(got, want) {
			t.Errorf("%d rows: %s, %v", rows, got, err)
		}
	}
}
