package capture_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
	"golang.org/x/sys/unix"
)

// An application can checkpoint without an fsync. The WAL then holds the only durable copy of its frames.
func TestWALShrinksOnlyAfterTheDatabaseIsFsynced(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		path := filepath.Join(dir, "db")
		if err := os.Rename(newDatabase(t), path); err != nil {
			t.Fatal(err)
		}
		w := newFixture(t, path)
		w.newCapture(nil)
		_, err := w.c.Rebase(t.Context())
		testenv.Must(w.t, err)
		return func() error {
			w.c.PrepareShrink()
			if !w.c.ShrinkPrepared() {
				return unix.EIO // the error is only logged
			}
			return nil
		}
	}, "db")
}

// A commit does not cancel the shrinking of a very large file, so the background fsync does not cover that commit.
func TestForcedShrinkFsyncsCommitsSinceItsPreparation(t *testing.T) {
	const inflated = 9 << 20
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		path := filepath.Join(dir, "db")
		if err := os.Rename(newDatabase(t), path); err != nil {
			t.Fatal(err)
		}
		w := newFixture(t, path)
		w.newCapture(func(c *capture.Config) { c.ForceFrames = 1000 })
		w.stop = w.c.Close
		_, err := w.c.Rebase(t.Context())
		testenv.Must(w.t, err)
		w.c.PrepareShrink()
		run, _ := openShell(t, path)
		run("pragma synchronous=off; insert into log default values;")
		_, err = capture.Step(w.c, t.Context())
		testenv.Must(w.t, err)
		run("pragma wal_checkpoint;")
		testenv.Must(w.t, w.db.Wal().Truncate(inflated))
		return func() error {
			err := w.c.FinishShrink(t.Context())
			if size, _ := w.db.WALBytes(); err != nil && size != inflated {
				t.Errorf("the WAL shrank to %d bytes despite the error %v", size, err)
			}
			return err
		}
	}, "db")
}
