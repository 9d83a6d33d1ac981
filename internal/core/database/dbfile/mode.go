package dbfile

// This file collects the facts for package fileaccess, and applies its decisions.

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/fileaccess"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Modes chooses the permissions of one database's files, and remembers them for the time when the files are gone.
type Modes struct {
	node *Shared
	name string
	at   *Location

	former os.FileMode // of the file that was at the path before the open one, or 0
}

// CreateOptions returns the mode and group for a new replica. The call may query other nodes.
func (m *Modes) CreateOptions(ctx context.Context) (_ apply.CreateOptions, err error) {
	f := fileaccess.Facts{Configured: m.node.FileMode, Group: m.node.FileGroup != 0}
	if m.node.FileMode == 0 && m.node.OriginalMode != nil {
		f.Original, err = m.node.OriginalMode(ctx, m.name)
	}
	f.Original = cmp.Or(f.Original, m.remembered())
	// A placeholder has another mode than the default only if it stands for a replaced file.
	if old, err := os.Stat(m.at.Path); err == nil && (old.Mode() != fileaccess.DefaultMode || !apply.IsPlaceholder(m.at.Target())) {
		f.Existing = old.Mode().Perm()
	}
	return apply.CreateOptions{FileMode: f.Mode(), FileGroup: m.node.FileGroup}, err
}

// RestrictReused gives an open file without rows the mode of a new replica. Call it before a repair fills the file,
// which an application has created without knowing what it would hold. The call may query other nodes.
func (d *Database) RestrictReused(ctx context.Context) error {
	if rowless, _ := d.Rowless(ctx); !rowless && d.History.exists() { // an unreadable file is a damaged replica
		return nil
	}
	options, err := d.Modes.CreateOptions(ctx)
	if err == nil {
		d.Modes.set(d.File, options.FileMode)
	}
	return err
}

// restrictSubstitute makes a file that was moved over the replica no more open than the replica, whose content it receives.
func (m *Modes) restrictSubstitute(db *sqlitedb.DB) {
	file, err := db.Main().Stat()
	if err != nil {
		return
	}
	mode := fileaccess.Facts{Configured: m.node.FileMode, Group: m.node.FileGroup != 0, Existing: file.Mode().Perm(), Original: m.former}.Mode()
	if mode == file.Mode().Perm() {
		return
	}
	// The application may be able to read another user's file only through the wider mode.
	if dir, err := os.Stat(filepath.Dir(m.at.Target())); err != nil || dir.Sys().(*syscall.Stat_t).Uid != file.Sys().(*syscall.Stat_t).Uid {
		m.node.Logger.Warn("the file that has replaced the replica has other permissions; check its owner, and run chmod",
			"database", m.name, "path", m.at.Path, "want", mode)
		return
	}
	m.set(db, mode)
}

// set changes the mode of the open files. Only their owner may do that, so a failure does not stop replication.
func (m *Modes) set(db *sqlitedb.DB, mode os.FileMode) {
	// A chmod changes the file's timestamp, which must not count as another program's write. A repair follows, and compares the pages.
	if touched, err := db.StillTouched(); err == nil && !touched {
		defer func() { _, _ = db.Touched() }() // after a failure, the file merely counts as modified
	}
	files := db.Files()
	for _, f := range []*os.File{files.Main, files.Wal, files.Shm} {
		if info, err := f.Stat(); err == nil && info.Mode() == mode {
			continue
		}
		if err := f.Chmod(mode); err != nil {
			m.node.Logger.Warn("cannot set the replica's permissions; run chmod as its owner", "database", m.name, "mode", mode, "error", err)
			if f == files.Main { // Its owner may depend on the current mode to write to this user's -wal and -shm.
				return
			}
		}
	}
}

// atOpen returns the mode to set on any file that is opened, including the application's own, or 0. Configurations
// spell out 0644 as the default, and that must not make a private database public. It applies only to replicas.
func (m *Modes) atOpen() os.FileMode {
	if m.node.FileMode == fileaccess.DefaultMode {
		return 0
	}
	return m.node.FileMode
}

func (m *Modes) path() string { return filepath.Join(m.at.Dir, "mode") }

// remember stores the open file's mode, because the archive does not. It neither syncs nor reports a failure: without
// the record, a restored file is private.
func (m *Modes) remember(db *sqlitedb.DB) {
	if info, err := db.Main().Stat(); err == nil && info.Mode().Perm() != m.remembered() {
		_ = os.WriteFile(m.path(), strconv.AppendUint(nil, uint64(info.Mode().Perm()), 8), 0o600)
	}
}

// remembered returns the mode that the file had when it was last opened or closed, or 0.
func (m *Modes) remembered() os.FileMode {
	text, _ := os.ReadFile(m.path())
	mode, _ := strconv.ParseUint(string(text), 8, 32)
	return os.FileMode(mode).Perm()
}
