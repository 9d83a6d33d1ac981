//go:build linux && cgo

package sqlitefile

import (
	"fmt"
	"os"
	"syscall"
)

// Stamp is a file's change time and size, used to detect writes. It also changes when only metadata changes.
// A write that keeps the size can go unnoticed if the file system's timestamps are too coarse.
type Stamp struct {
	changed syscall.Timespec // ctime, which programs cannot set
	size    int64
}

// StampOf returns the current Stamp of an open file.
func StampOf(f *os.File) (Stamp, error) {
	info, err := f.Stat()
	if err != nil {
		return Stamp{}, fmt.Errorf("read modification time of %s: %w", f.Name(), err)
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return Stamp{}, fmt.Errorf("read modification time of %s: the file system does not report it", f.Name())
	}
	return Stamp{changed: st.Ctim, size: info.Size()}, nil
}

// writeStamped runs a callback that writes to the database file, and then updates the file's last known change
// time and size. It skips the update if another process wrote to the file first, so that the foreign write can
// still be detected.
func (c *checkpointer) writeStamped(write func() error) error {
	if c.Stamp == nil {
		return write()
	}
	before, err := StampOf(c.Main)
	if err != nil {
		return err
	}
	if err = write(); before == *c.Stamp {
		*c.Stamp, _ = StampOf(c.Main) // on error the stamp becomes zero, which means unknown
	}
	return err
}
