package dbfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/walstream/apply"
)

// Location holds the paths of one database, and inspects and renames its files by name, without a lock. It opens only
// a file that has the size of a placeholder, because closing a descriptor of a database drops this process's locks.
type Location struct {
	Path string // as applications open it
	// MayBeLink is set if the operator has named Path, so that lsnode may create files where a link there leads.
	MayBeLink bool
	Dir       string // DATA-DIR/state/NAME
}

// Target returns the path at which to create, rename or remove the database's files. It differs from l.Path if that is
// a symbolic link. Opening and checking go through l.Path, as applications do, so that a changed link counts as a
// replaced file.
func (l *Location) Target() string {
	if !l.MayBeLink {
		return l.Path
	}
	return symlink.Target(l.Path)
}

// AppliedPath returns the path of the state record. This node stores the database's applied position there, and
// whether applications may have written to the database.
func (l *Location) AppliedPath() string { return filepath.Join(l.Dir, "applied") }

// TablePath returns the path of the checksum table.
func (l *Location) TablePath() string { return filepath.Join(l.Dir, "pages") }

// Missing reports whether the database does not exist on this node yet. That is the case if its file is
// missing, is empty, or is only the empty read-only database with which lsnode reserves the path.
func (l *Location) Missing() bool {
	st, err := os.Stat(l.Path)
	return errors.Is(err, fs.ErrNotExist) || err == nil && st.Size() == 0 || apply.IsPlaceholder(l.Target())
}

// emptied reports whether the path leads to an empty file.
func (l *Location) emptied() bool {
	st, err := os.Stat(l.Path)
	return err == nil && st.Mode().IsRegular() && st.Size() == 0
}

// createdAfterRecord reports whether the file was created after its state record was last written. The inode number
// does not show that, because a new file often gets that of the deleted one. The result is false if it is unknown.
func (l *Location) createdAfterRecord() bool {
	born, _ := birthTime(l.Path)
	record, err := os.Stat(l.AppliedPath())
	return err == nil && born.After(record.ModTime())
}

// FileID identifies a file across restarts. The zero value means no file.
type FileID struct {
	Inode uint64 `json:"inode"`
	// Born is the creation time in Unix nanoseconds, or 0 if it is unknown. A new file often gets a deleted one's inode.
	Born int64 `json:"born,omitempty"`
}

// FileID identifies the file at the path, without opening it.
func (l *Location) FileID() (id FileID) {
	var st unix.Stat_t
	if unix.Stat(l.Path, &st) != nil {
		return id
	}
	if born, _ := birthTime(l.Path); !born.IsZero() {
		id.Born = born.UnixNano()
	}
	id.Inode = st.Ino
	return id
}

// HasRecordedFile reports whether the file at the path is the one that the state record describes.
func (l *Location) HasRecordedFile() bool {
	record, _ := apply.Recorded(l.AppliedPath(), l.Path) // opening the database reports an unreadable record
	return record.Mine && !l.createdAfterRecord()
}

// mountedAlone reports whether the file itself is a mount point, as with "docker run -v
// app.db:/data/app.db". Applications outside the container then use a different -wal. It returns false on
// kernels that do not report mount IDs.
func (l *Location) mountedAlone() bool {
	path, err := filepath.EvalSymlinks(l.Path)
	if err != nil {
		return false
	}
	var file, dir unix.Statx_t
	for at, into := range map[string]*unix.Statx_t{path: &file, filepath.Dir(path): &dir} {
		if unix.Statx(unix.AT_FDCWD, at, 0, unix.STATX_MNT_ID, into) != nil || into.Mask&unix.STATX_MNT_ID == 0 {
			return false
		}
	}
	return file.Mnt_id != dir.Mnt_id
}

// RemovePlaceholder removes the placeholder at the database's path, and leaves any other file alone.
func (l *Location) RemovePlaceholder() error { return apply.RemovePlaceholder(l.Target()) }

func (l *Location) newAsidePath() string {
	return l.Target() + ".replaced-" + time.Now().UTC().Format("20060102T150405.000000000")
}

// AsidePath chooses a new name for a WAL whose database file is missing. The caller appends "-wal" to the
// result.
//
// lsnode sometimes renames a database to clear its path. A process that has the database open still creates its
// WAL under the old name. To reunite the two files, AsidePath returns the path of the most recently renamed
// database.
//
// AsidePath returns an unused path if no database was renamed, or if that database already has a -wal or -shm
// file.
func (l *Location) AsidePath() string {
	last := ""
	beside, err := os.ReadDir(filepath.Dir(l.Target())) // ReadDir sorts by name, so a -wal comes after its database file.
	for _, file := range beside {
		if strings.HasPrefix(file.Name(), filepath.Base(l.Target())+".replaced-") {
			last = file.Name()
		}
	}
	if err != nil || last == "" || strings.HasSuffix(last, "-wal") || strings.HasSuffix(last, "-shm") {
		return l.newAsidePath()
	}
	return filepath.Join(filepath.Dir(l.Target()), last)
}

// renameAside renames the database file and its WAL, and then calls onRenamed. It reserves the path with an empty
// read-only database, which keeps the old file's owner, group and mode.
func (l *Location) renameAside(aside string, onRenamed func(aside string)) error {
	old, err := os.Stat(l.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("rename the existing file: %w", err)
	}
	target, err := l.ResolvedTarget()
	if err != nil {
		return fmt.Errorf("rename the existing file: %w", err)
	}
	dir := filepath.Dir(target)
	for _, suffix := range []string{"", "-wal"} {
		if err := os.Rename(target+suffix, filepath.Join(dir, filepath.Base(aside))+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("rename the existing file: %w", err)
		}
	}
	if err := durable.Remove(target + "-shm"); err != nil {
		return err
	}
	onRenamed(aside)
	if old != nil {
		if err := apply.CreatePlaceholderLike(target, old); err != nil {
			return err
		}
	}
	return durable.SyncDir(dir)
}

// DownloadDir returns the hidden directory beside the database that holds a download if the data directory is on
// another file system or mount.
func (l *Location) DownloadDir() string {
	dir, name := filepath.Split(l.Target())
	return filepath.Join(dir, ".lsnode-download-"+name+".d")
}

// DownloadsBeside reports whether pages should be downloaded into [Location.DownloadDir] instead of the data
// directory. A whole database is, because the download then becomes the replica. A repair uses the file system with
// more room, unless it can resume.
func (l *Location) DownloadsBeside(whole bool) bool {
	beside := l.DownloadDir()
	if _, err := os.Lstat(beside); err == nil {
		return true
	}
	var db, data unix.Stat_t
	if unix.Stat(filepath.Dir(beside), &db) != nil || unix.Stat(l.Dir, &data) != nil {
		return false
	}
	if db.Dev == data.Dev {
		// Linux renames no file between two mounts of one file system, and checks that before it looks for the file.
		const missing = ".lsnode-nothing"
		return whole && unix.Rename(filepath.Join(l.Dir, missing), filepath.Join(filepath.Dir(beside), missing)) == unix.EXDEV
	}
	freeBeside, _ := space.Free(beside)
	freeData, _ := space.Free(l.Dir)
	return whole || freeBeside/2 > freeData // A repair's pages also pass through the WAL.
}
