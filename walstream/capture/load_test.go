package capture_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
)

// The application's checkpoints do not report busy during a run of large commits.
func TestCheckpointsDuringBulkLoad(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	r := startApp(t, appSpec{Path: w.path, Workload: "large", Txns: 24, Checkpoints: 2, PauseMicros: 5000})()
	if len(r.Checkpoint) > 0 {
		t.Errorf("checkpoints were busy: %v", r.Checkpoint)
	}
	w.finish(r.IDs)
}

// A sole writer whose transactions read first gets no error, although capture restarts and truncates the WAL.
func TestSoleWriterIsNeverLockedOut(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.CheckpointFrames, c.ForceFrames, c.Poll = 50, 50, 10*time.Millisecond })
	wait := startApp(t, appSpec{Path: w.path, Workload: "deferred", Auto: -1})
	testenv.Eventually(t, "restarts are forced", func() bool { return w.c.Stats().Forced >= uint64(scale(20, 200)) })
	for range 3 {
		if err := w.db.Wal().Truncate(1 << 30); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "the WAL shrinks", func() bool { size, _ := w.db.WALBytes(); return size < 1<<30 })
	}
	w.finish(wait().IDs)
}

// With default settings, a sole writer at full speed gets no error, and its WAL stays below 96 MB.
func TestSoleWriterAtFullSpeed(t *testing.T) {
	if !long() {
		t.Skip("set LSNODE_LONG=1")
	}
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.Sink, c.Poll = discard{}, time.Hour }) // so that the file never shrinks
	r := startApp(t, appSpec{Path: w.path, Workload: "deferred", Txns: 200000})()
	size, err := w.db.WALBytes()
	t.Logf("%.0f/s, WAL of %d bytes, %+v", r.Rate, size, w.c.Stats())
	if err != nil || size > 96e6 {
		t.Errorf("the WAL has %d bytes: %v", size, err)
	}
}

// A transaction that reads first waits for a slow truncation of the WAL, instead of finding the write lock taken.
func TestDeferredTransactionOutlastsSlowTruncation(t *testing.T) {
	testenv.Extended(t, "outlasts a pause")
	w := newFixture(t, newDatabase(t))
	conn, err := w.db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	w.start(nil)
	var writer sync.WaitGroup
	defer writer.Wait()
	write := func() {
		if err := conn.Exec("begin; select count(*) from log; insert into log values(1); commit"); err != nil {
			t.Error(err)
		}
	}
	if err := w.c.SlowWrite(t.Context(), func() { writer.Go(write) }); err != nil {
		t.Error(err)
	}
}

// Starting capture and taking a snapshot do not need the write lock.
func TestSnapshotDuringWriteTransaction(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	conn, err := w.db.Conn(t.Context())
	if err == nil {
		err = conn.Exec("begin immediate; insert into log values(1)")
	}
	if err != nil {
		t.Fatal(err)
	}
	w.start(nil)
	s, _, _, err := w.c.Snapshot(t.Context())
	if err == nil {
		err = errors.Join(s.Close(), conn.Exec("commit"), conn.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	w.finish([]int64{1})
}

// A pause ends by itself if capture hangs. The delayed transaction succeeds, and capture's read lock survives.
func TestPauseExpires(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newRebasedFixture(t, nil)
	ok, err := w.c.Pause(t.Context(), func() {
		shell(t, w.path, "pragma busy_timeout=0", "begin", "select count(*) from log", "insert into log values(1)", "commit",
			"pragma wal_checkpoint(truncate)", "insert into log values(2)")
	})
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	w.run()
	w.finish([]int64{1, 2})
}

// The function capture.Uncaptured counts the commits that have not been shipped yet. It must not fail while an
// application repeatedly truncates the WAL.
func TestCountWhileTruncated(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	w.awaitCaptured()
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	wait := startApp(t, appSpec{Path: w.path, Workload: "small", Txns: 400, Checkpoints: 1, Seed: newSeed(t)})
	done := make(chan appResult, 1)
	go func() { done <- wait() }()
	for n := 0; ; n++ {
		select {
		case <-done:
			if n == 0 {
				t.Error("nothing was counted")
			}
			return
		default:
		}
		if _, _, err := capture.Uncaptured(t.Context(), w.db, w.c.WALPosition(), w.table); err != nil {
			t.Errorf("after %d counts: %v", n, err)
			<-done
			return
		}
	}
}
