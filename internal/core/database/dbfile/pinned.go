package dbfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream/apply"
)

// ErrNotExamined means that the file at a path is no longer the one that the node has examined.
var ErrNotExamined = errors.New("the file was replaced while lsnode examined it")

// Pinned identifies the file that is at a database's path at one moment. Examining a file can take minutes, in which
// an operator can replace it, or a deploy can change a link. So code that removes a database pins it before the
// examination, and then removes only that file.
type Pinned struct {
	at   Location
	path string      // the result of [Location.ResolvedTarget]
	info os.FileInfo // nil if there was no file
	born time.Time   // a new file often gets the inode number of a deleted one
}

// Pin identifies the file that is now at the path. It does not open the file.
func (l *Location) Pin() Pinned {
	p := Pinned{at: *l}
	if path, err := l.ResolvedTarget(); err == nil {
		p.path = path
		p.info, _ = os.Lstat(path)
		p.born, _ = birthTime(path)
	}
	return p
}

// ResolvedTarget is like [Location.Target], but also resolves the links to the file's directory. Operations on the
// result and on its -wal then stay in one directory, even if a link changes between them.
func (l *Location) ResolvedTarget() (string, error) {
	target := l.Target()
	dir, err := filepath.EvalSymlinks(filepath.Dir(target))
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, filepath.Base(target)), nil
}

// Check returns an error that wraps [ErrNotExamined] unless the database's path still leads to the pinned file.
func (p Pinned) Check() error {
	if now := p.at.Pin(); now.path != p.path || !os.SameFile(now.info, p.info) || !now.born.Equal(p.born) {
		return fmt.Errorf("remove %s: %w", p.at.Path, ErrNotExamined)
	}
	return nil
}

// Remove removes the pinned file, its -wal and its -shm, provided that [Pinned.Check] passes. The main file goes last,
// because an application may then create a new database with a WAL of its own.
func (p Pinned) Remove() error { return p.remove("-wal", "-shm", "") }

// removeMainFirst is like Remove, but a crash never leaves the file without the commits in its WAL.
func (p Pinned) removeMainFirst() error { return p.remove("", "-wal", "-shm") }

func (p Pinned) remove(suffixes ...string) error {
	if err := p.Check(); err != nil {
		return err
	}
	for _, suffix := range suffixes {
		if err := durable.Remove(p.path + suffix); err != nil {
			return err
		}
	}
	return nil
}

// ReplaceWithPlaceholder removes the pinned files, and leaves a placeholder with their owner, group and mode.
func (p Pinned) ReplaceWithPlaceholder() error {
	old, err := os.Stat(p.path)
	if err == nil {
		err = p.removeMainFirst()
	}
	if err != nil {
		return err
	}
	return apply.CreatePlaceholderLike(p.path, old)
}
