//go:build linux && cgo

package sqlitefile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// lsnode detects another process's write to the database file by the file's change time and size. Such a write
// must stay detectable after one of lsnode's own checkpoints.
func TestStamped(t *testing.T) {
	for _, foreign := range []bool{false, true} {
		f, err := os.Create(filepath.Join(t.TempDir(), "app.db"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		stamp, err := StampOf(f)
		if err != nil {
			t.Fatal(err)
		}
		// Simulate a write by changing the file's size, which is detectable even with coarse timestamps.
		write := func(size int64) error { return f.Truncate(size) }
		c := &checkpointer{Files: Files{Main: f, Stamp: &stamp}}
		err = c.writeStamped(func() error { return write(1) })
		if foreign {
			err = errors.Join(err, write(2))
		}
		err = errors.Join(err, c.writeStamped(func() error { return write(3) }))
		now, serr := StampOf(f)
		if err := errors.Join(err, serr); err != nil {
			t.Fatal(err)
		}
		if (now != stamp) != foreign {
			t.Errorf("somebody else has written: %v; the stamp says %v", foreign, now != stamp)
		}
	}
}
