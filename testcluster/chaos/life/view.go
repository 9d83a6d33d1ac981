package life

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/testcluster"
)

// viewState is the behavior of a simulated archive destination: it is up to date, is outdated, or hangs.
type viewState string

const (
	// In the "live" state, the test's archive destination is a symbolic link to the cluster's archive, so it is
	// always up to date.
	live  viewState = "live"
	stale viewState = "stale" // a copy of the archive that receives no further updates
	// silent means that the simulated archive hangs when a client reads from it.
	silent viewState = "silent"
)

// view is a simulated archive destination for "lsnode restore --follow" to read. It is a symbolic link. The
// test points it at the real archive, at an outdated copy, or at a directory in which reads hang.
type view struct {
	link, archive string
	state         viewState
	target        string
	changes       int
}

// silentFolder is a fake epoch directory that makes a reader of the archive hang. The test creates its manifest
// file as a named pipe, so reading the file blocks. Its epoch is higher than any real one, so a reader that
// looks for the newest data always opens it.
var silentFolder = layout.EpochFolder(testcluster.DatabaseName, 1<<62, true)

// set atomically changes what the simulated archive destination v serves:
//
//   - live: the real archive
//   - stale: a frozen copy of the archive
//   - silent: a directory in which reads hang
//
// If v is already in that state, set does nothing, so a frozen copy is not refreshed.
func (v *view) set(state viewState) (err error) {
	if state == v.state {
		return nil
	}
	v.changes++
	target := fmt.Sprintf("%s-%d", v.link, v.changes)
	switch state {
	case live:
		target = v.archive
	case stale:
		err = linkTree(filepath.Join(v.archive, testcluster.DatabaseName), filepath.Join(target, testcluster.DatabaseName))
	case silent:
		folder := filepath.Join(target, silentFolder.Prefix)
		err = errors.Join(os.MkdirAll(folder, 0o755), os.WriteFile(filepath.Join(folder, "listed"), nil, 0o600),
			syscall.Mkfifo(filepath.Join(target, silentFolder.Manifest()), 0o600))
	}
	if err == nil {
		err = errors.Join(os.Symlink(target, v.link+".new"), os.Rename(v.link+".new", v.link))
	}
	if err == nil && v.state == silent {
		err = unblock(filepath.Join(v.target, silentFolder.Manifest()))
	}
	v.state, v.target = state, target
	return err
}

// unblock removes a named pipe and lets the readers that wait for it see the end of the file.
func unblock(pipe string) error {
	f, err := os.OpenFile(pipe, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(os.Remove(pipe), f.Close())
}

// linkTree copies a directory tree with hard links where possible. It skips files that are deleted meanwhile.
func linkTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if target := to + path[len(from):]; err == nil && d.IsDir() {
			err = os.MkdirAll(target, 0o755)
		} else if err == nil {
			if err = os.Link(path, target); errors.Is(err, syscall.EXDEV) {
				err = copyWithTime(path, target)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// copyWithTime copies a file and its modification time, which a directory store uses as the commit time.
func copyWithTime(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(to, content, 0o600), os.Chtimes(to, info.ModTime(), info.ModTime()))
}
