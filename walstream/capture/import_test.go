package capture_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

// newImport returns a Capture that does not run, and an importer with an open transaction. The commit function adds
// about the given number of pages, commits, and begins the next transaction.
func newImport(t *testing.T, pragmas string) (w *fixture, commit func(pages int), run func(sql string)) {
	t.Helper()
	w = newFixture(t, newDatabase(t))
	w.newCapture(func(c *capture.Config) { c.CheckpointFrames, c.ForceFrames = 100, 400 })
	w.stop = w.c.Close
	_, err := w.c.Rebase(t.Context())
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.c.Poll(t.Context()))
	run, _ = openShell(t, w.path)
	run("pragma synchronous=off; " + pragmas + "; begin immediate;")
	return w, func(pages int) {
		run(fmt.Sprintf("insert into t(v) values(zeroblob(%d)); commit; begin immediate;", pages*int(w.db.PageSize())))
	}, run
}

// Read lock 0 blocks the checkpoint of an import's first batch. Capture checkpoints only if the importer also leaves
// the second batch in the WAL.
func TestImporterRunsItsOwnCheckpoints(t *testing.T) {
	for pragma, want := range map[string]uint64{"pragma wal_autocheckpoint=100": 0, "pragma wal_autocheckpoint=0": 1} {
		w, commit, _ := newImport(t, pragma)
		commit(120)
		testenv.Must(w.t, w.c.Poll(t.Context()))
		if n := w.c.Stats().Checkpoints; n != 0 {
			t.Errorf("%s: capture ran %d checkpoints after the first batch", pragma, n)
		}
		commit(120)
		testenv.Must(w.t, w.c.Poll(t.Context()))
		if s := w.c.Stats(); s.Checkpoints != want || w.db.Index().Backfill() != s.WALFrames {
			t.Errorf("%s: capture ran %d checkpoints, want %d; %d of %d frames are copied",
				pragma, s.Checkpoints, want, w.db.Index().Backfill(), s.WALFrames)
		}
	}
}

// A writer that outruns capture is paused although much of the WAL is not checkpointed, unless the WAL is still short
// or too much is left for one pause.
func TestRestartIsDueIfWriterOutrunsCapture(t *testing.T) {
	for _, c := range []struct {
		name                      string
		before, shipping, copying int // pages committed before the poll, during shipping, and during a checkpoint
		want                      bool
	}{
		{"shipping keeps up", 400, 50, 0, false},
		{"shipping is outrun", 300, 150, 0, true},
		{"shipping is outrun, short WAL", 150, 150, 0, false},
		{"shipping is outrun, too much left", 600, 300, 0, false},
		{"the checkpoint keeps up", 400, 0, 100, false},
		{"the checkpoint is outrun", 250, 0, 200, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, commit, _ := newImport(t, "pragma wal_autocheckpoint=0")
			commit(c.before)
			var during func()
			if c.copying > 0 {
				during = func() { commit(c.copying) }
			} else {
				w.oracle.fail = func(*walstream.Txn) error { commit(c.shipping); return nil }
			}
			due, err := w.c.RestartDue(t.Context(), during)
			if testenv.Must(w.t, err); due != c.want {
				t.Errorf("a restart is due: %v", due)
			}
		})
	}
}

// A gate opens again if the transaction that would close it becomes huge, and is not armed again for it.
func TestHugeTransactionStartsNoPause(t *testing.T) {
	testenv.Extended(t, "is slow")
	w, commit, run := newImport(t, "pragma wal_autocheckpoint=0")
	commit(250)
	due, err := w.c.RestartDue(t.Context(), func() { commit(200) })
	if testenv.Must(w.t, err); !due {
		t.Fatal("no restart is due")
	}
	start, done := time.Now(), make(chan error)
	go func() { _, err := capture.ForceRestart(w.c, t.Context()); done <- err }()
	testenv.Eventually(t, "the gate is armed", func() bool { return armed(w.db) })
	run("insert into t(v) values(zeroblob(55000000));")
	written := time.Since(start)
	if testenv.Must(w.t, <-done); written < capture.ArmedWait/2 && time.Since(start) >= capture.ArmedWait {
		t.Error("the gate stayed armed until its timeout")
	}
	if due, err = w.c.RestartDue(t.Context(), nil); due || err != nil {
		t.Errorf("a restart is due: %v, %v", due, err)
	}
}

// The WAL of an import shrinks although a commit cancels the first attempt. Two canceled attempts cause no third.
func TestCanceledShrinkIsRetriedOnce(t *testing.T) {
	for commits, shrinks := range []bool{true, true, false} {
		w := newFixture(t, newDatabase(t))
		w.newCapture(func(c *capture.Config) { c.Poll = time.Hour })
		w.stop = w.c.Close
		_, err := w.c.Rebase(t.Context())
		testenv.Must(w.t, err)
		run, _ := openShell(t, w.path)
		run("pragma synchronous=off; insert into t(v) values(zeroblob(9000000));")
		_, err = capture.Step(w.c, t.Context())
		testenv.Must(w.t, err)
		run("pragma wal_checkpoint;")
		for attempt := range 3 {
			testenv.Must(w.t, w.c.Poll(t.Context())) // prepares the attempt
			if attempt < commits {
				run("insert into log default values;")
			}
			testenv.Must(w.t, w.c.Poll(t.Context()))
		}
		if size, err := w.db.WALBytes(); err != nil || size < 8<<20 != shrinks {
			t.Errorf("after %d canceled attempts, the WAL has %d bytes (%v)", commits, size, err)
		}
	}
}
