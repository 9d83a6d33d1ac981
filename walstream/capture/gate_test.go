package capture_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// armed reports whether a read mark lies just beyond the WAL.
func armed(db *sqlitedb.DB) bool {
	h, _ := db.Index().Header()
	for i := range sqlitefile.ReadLocks {
		if mark, _ := db.Index().ReadMark(i); mark == h.MaxFrame+1 {
			return true
		}
	}
	return false
}

// The WAL of an import restarts although no gap separates its transactions. While one is open, reads and syncs proceed.
func TestImportRestartsWAL(t *testing.T) {
	testenv.Extended(t, "imports much data")
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.CheckpointFrames, c.ForceFrames = 50, 50 })
	run, _ := openShell(t, w.path)
	const batch = "begin immediate; insert into t(v) values(zeroblob(400000));"
	run("pragma synchronous=off; pragma cache_size=10; pragma wal_autocheckpoint=0;" + batch + "commit;" + batch)
	before := w.c.Stats().Restarts
	for n := 0; w.c.Stats().Restarts < before+3; n++ {
		if n == 50 {
			t.Fatalf("the WAL does not restart: %+v", w.c.Stats())
		}
		if h, _ := w.db.Index().Header(); h.MaxFrame > 0 {
			testenv.Eventually(t, "the gate is armed", func() bool { return armed(w.db) })
		}
		shell(t, w.path, "select count(*) from t")
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if h, _ := w.db.Index().Header(); h.MaxFrame > 0 {
			testenv.Eventually(t, "the gate is armed again", func() bool { return armed(w.db) })
		}
		run("commit;" + batch)
	}
	run("commit;")
	w.finish(nil)
}

const gateEnv = "CAPTURE_TEST_GATE"

// runGateProcess arms a gate, and sends itself a signal at the moment that spec names.
func runGateProcess(spec string) error {
	var moment, path string
	var signal syscall.Signal
	if _, err := fmt.Sscan(spec, &moment, &signal, &path); err != nil {
		return err
	}
	ctx := context.Background()
	db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{})
	if err != nil {
		return err
	}
	table, err := pagesum.Open(path+".gate", db.PageSize())
	if err != nil {
		return err
	}
	c, err := capture.New(capture.Config{DB: db, Name: "app", Epoch: 1, Table: table, Sink: discard{}})
	if err == nil {
		_, err = c.Rebase(ctx)
	}
	at := func(now string) func() {
		return func() {
			if now == moment {
				moment = ""
				fmt.Println(now)
				runtime.LockOSThread() // If another thread took the signal, this one would continue for a moment.
				_ = syscall.Tgkill(os.Getpid(), syscall.Gettid(), signal)
			}
		}
	}
	for err == nil && moment != "" {
		_, err = c.PauseAtCommit(ctx, at("armed"), at("paused"))
	}
	return err
}

// The application continues, and capture misses nothing, if a process is killed or suspended while it holds a gate.
func TestGateHolderDiesOrIsSuspended(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, moment := range []string{"armed", "paused"} {
		for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
			t.Run(moment+" "+signal.String(), func(t *testing.T) {
				t.Parallel()
				w := newFixture(t, newDatabase(t))
				run, _ := openShell(t, w.path)
				run("pragma synchronous=off; insert into log values(1); begin immediate; insert into log values(2);")
				cmd := exec.Command(os.Args[0], "-test.run=^$")
				cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d %s", gateEnv, moment, signal, w.path))
				cmd.Stderr = os.Stderr
				out, err := cmd.StdoutPipe()
				if err == nil {
					err = cmd.Start()
				}
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
				testenv.Eventually(t, "the gate is armed", func() bool { return armed(w.db) })
				if moment == "paused" {
					run("commit;")
				}
				if _, err := out.Read(make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				if moment == "armed" {
					run("commit;")
				}
				got := shell(t, w.path, "select count(*) from log", "insert into log values(3)", "pragma wal_checkpoint(truncate)",
					"insert into log values(4)", "pragma integrity_check")
				if strings.Join(strings.Fields(got), " ") != "2 0|0|0 ok" {
					t.Errorf("the application got %q", got)
				}
				w.start(nil)
				w.finish([]int64{1, 2, 3, 4})
			})
		}
	}
}

// A checkpoint can copy a commit that is still being shipped. If the Sink then fails, the commit is shipped again, and
// the spot check does not mistake its pages for damage.
func TestShippingDoesNotBlockCheckpoints(t *testing.T) {
	w := newRebasedFixture(t, func(c *capture.Config) { c.Poll = time.Millisecond })
	flush := func() error { _, err := w.c.Flush(t.Context()); return err }
	shell(t, w.path, "insert into log values(1)")
	if err := flush(); err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "pragma wal_checkpoint")
	if err := flush(); err != nil {
		t.Fatal(err)
	}
	shell(t, w.path, "insert into log values(2)") // restarts the WAL
	w.oracle.fail = func(*walstream.Txn) error {
		if got := shell(t, w.path, "pragma wal_checkpoint(full)"); strings.TrimSpace(got) != "0|1|1" {
			t.Errorf("the checkpoint returned %s", got)
		}
		return os.ErrClosed
	}
	if flush() == nil {
		t.Fatal("the Sink's error was lost")
	}
	w.oracle.fail = nil
	time.Sleep(time.Millisecond) // The next spot check is due.
	if err := flush(); err != nil {
		t.Fatal(err)
	}
	w.run()
	w.finish([]int64{1, 2})
}

// A commit that arrives just before the gate is armed is shipped without waiting for the next transaction to end.
func TestArmedGateDoesNotHoldBackEarlierCommit(t *testing.T) {
	w := newRebasedFixture(t, nil)
	run, _ := openShell(t, w.path)
	run("insert into log values(1); begin immediate; insert into log values(2);")
	ctx, cancel := context.WithTimeout(t.Context(), capture.ArmedWait*9/10)
	defer cancel()
	if again, err := capture.ForceRestart(w.c, ctx); !again || err != nil {
		t.Errorf("the gate did not give way to the commit: %v, %v", again, err)
	}
	run("commit;")
	w.run()
	w.finish([]int64{1, 2})
}

type deltaSink struct {
	capture.Sink
	db      *sqlitedb.DB
	spoiled atomic.Int32
}

func (*deltaSink) NeedsPreviousPages() bool { return true }

func (s *deltaSink) Ship(ctx context.Context, t *walstream.Txn) error {
	if t.Kind == walstream.KindPages && s.db.Index().Backfill() >= t.WAL.Frame {
		s.spoiled.Add(1)
	}
	return s.Sink.Ship(ctx, t)
}

// For a Sink that sends deltas, a checkpoint does not copy a commit before it is shipped. A blocking one then completes.
func TestCheckpointsKeepPreviousPages(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	sink := &deltaSink{Sink: w.oracle, db: w.db}
	w.newCapture(func(c *capture.Config) { c.Sink, c.NeedsPreviousPages = sink, sink.NeedsPreviousPages })
	if _, err := w.c.Rebase(t.Context()); err != nil {
		t.Fatal(err)
	}
	sink.spoiled.Store(0)
	const grow = "replace into t(rowid, v) values(1000, randomblob(2200000));" // The limit applies only to a long WAL.
	for _, sql := range []string{grow + "insert into log values(1)", "insert into log values(2); pragma wal_checkpoint"} {
		shell(t, w.path, sql)
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := sink.spoiled.Load(); n > 0 {
		t.Errorf("%d commits were checkpointed before they were shipped", n)
	}
	w.run()
	for i := 3; i < 6; i++ {
		got := shell(t, w.path, fmt.Sprintf("insert into log values(%d)", i), "pragma wal_checkpoint(truncate)")
		if !strings.HasPrefix(got, "0|0|0") {
			t.Errorf("the checkpoint returned %s", got)
		}
	}
	w.finish([]int64{1, 2, 3, 4, 5})
}

type keepingSink struct {
	deltaSink
	keeps atomic.Bool
}

func (s *keepingSink) KeepsPreviousPages() bool { return s.keeps.Load() }

// For a Sink that depends on the previous pages, that limit also applies to a short WAL and to repeated checkpoints. It
// takes effect with the next flush, even if readers occupy all other read locks.
func TestCheckpointsNeverPassAKeepingSink(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	sink := &keepingSink{deltaSink: deltaSink{Sink: w.oracle, db: w.db}}
	w.newCapture(func(c *capture.Config) {
		c.Sink, c.NeedsPreviousPages, c.KeepsPreviousPages = sink, sink.NeedsPreviousPages, sink.KeepsPreviousPages
	})
	if _, err := w.c.Rebase(t.Context()); err != nil {
		t.Fatal(err)
	}
	flush := func() {
		if _, err := w.c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var endReads []func()
	for i := 1; i < 4; i++ {
		shell(t, w.path, fmt.Sprintf("insert into log values(%d)", i))
		flush()
		run, _ := openShell(t, w.path)
		run("begin; select count(*) from log;")
		endReads = append(endReads, func() { run("commit;") })
	}
	shell(t, w.path, "insert into log values(4)")
	sink.keeps.Store(true)
	flush()
	sink.spoiled.Store(0)
	for _, end := range endReads {
		end()
	}
	for i := 5; i < 8; i++ {
		shell(t, w.path, fmt.Sprintf("insert into log values(%d)", i), "pragma wal_checkpoint")
		flush()
	}
	if n := sink.spoiled.Load(); n > 0 {
		t.Errorf("%d commits were checkpointed before they were shipped", n)
	}
	w.run()
	w.finish([]int64{1, 2, 3, 4, 5, 6, 7})
}

// The rest after a long pause delays the next restart only until the WAL has grown a little further.
func TestFastImportDoesNotOutgrowTheRestAfterAPause(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.newCapture(func(c *capture.Config) { c.ForceFrames = 200 })
	defer w.c.Close()
	_, err := w.c.Rebase(t.Context())
	testenv.Must(w.t, err)
	for i, pages := range []string{"210", "50"} {
		shell(t, w.path, "insert into t(v) values(zeroblob("+pages+" * (select page_size from pragma_page_size)))",
			"insert into log default values")
		due, err := w.c.RestartDueAfterLongPause(t.Context())
		if testenv.Must(w.t, err); due != (i > 0) {
			t.Errorf("after %s more pages, a restart is due: %v", pages, due)
		}
	}
}
