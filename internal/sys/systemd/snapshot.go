//go:build linux

package systemd

import (
	"context"
	"errors"
	"io/fs"
	"os"
)

// Snapshot is the state of the service and of some of its files, from before a change that may have to be undone.
type Snapshot struct {
	Active   bool // the service was running or in transition
	disabled bool
	files    []File
}

// TakeSnapshot records the service's state, and what is on disk at the paths of the given files.
func TakeSnapshot(files []File) (Snapshot, error) {
	s := Snapshot{Active: Active(), disabled: property("UnitFileState") == "disabled"}
	for _, f := range files {
		text, err := os.ReadFile(f.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return Snapshot{}, err
		}
		saved := Installed(f.Path, 0).WithText(string(text))
		saved.Absent, saved.NoRestart = err != nil, f.NoRestart
		s.files = append(s.files, saved)
	}
	return s, nil
}

// Restore restores the files, and leaves the service running and enabled only if it was.
func (s Snapshot) Restore() error {
	if !s.Active {
		if err := systemctl("stop", Unit); err != nil {
			return err
		}
	}
	restart := NeedsRestart(s.files) && Active()
	if err := Install(s.files); err != nil {
		return err
	}
	if restart {
		if err := Restart(context.Background()); err != nil {
			return err
		}
	}
	if s.Active {
		if err := Enable(); err != nil {
			return err
		}
	}
	if s.disabled {
		return systemctl("disable", Unit)
	}
	return nil
}
