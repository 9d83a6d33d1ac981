package capture_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/walstream/durable/durabletest"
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
		w.must(err)
		return func() error {
			w.c.PrepareShrink()
			if !w.c.ShrinkPrepared() {
				return unix.EIO // the error is only logged
			}
			return nil
		}
	}, "db")
}
