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

// viewState selects what a simulated archive destination (a [view]) shows to the replica that reads it.
type viewState string

const (
	live   viewState = "live"   // the cluster's archive
	stale  viewState = "stale"  // the archive as it was when the view became stale
	silent viewState = "silent" // a directory in which reading the manifest blocks
)

// view is a simulated archive destination for the replica that follows the archive. It is a symbolic link
// that points, depending on state, to the real archive, a stale copy, or a directory in which reads hang.
type view struct {
	link, archive string
	state         viewState
	target        string
	changes       int
}

// silentFolder is the only epoch folder in a destination that simulates hanging reads. Its epoch is higher
// than any real one, so the replica reads its manifest at every poll. The manifest is a named pipe, so that
// read blocks.
var silentFolder = layout.EpochFolder(testcluster.DatabaseName, 1<<62, true)

// set switches the view to the given state atomically. It does nothing if the view is already in that state,
// so a stale copy is not refreshed.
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

// linkTree copies a directory tree with hard links. It skips files that are deleted meanwhile.
func linkTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if target := to + path[len(from):]; err == nil && d.IsDir() {
			err = os.MkdirAll(target, 0o755)
		} else if err == nil {
			err = os.Link(path, target)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}
