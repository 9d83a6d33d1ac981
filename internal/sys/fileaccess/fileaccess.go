// Package fileaccess decides who can use a database file that lsnode creates or reuses as a replica. The file must serve
// its application, and be no more open than its original unless the operator says so.
package fileaccess

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// DefaultMode is the mode that SQLite requests for a new database.
const DefaultMode = 0o644

// PrivateMode is the mode of a new file whose original's mode is unknown. That applies to every restore, because the archive
// records no mode.
const PrivateMode = 0o600

// Facts holds the inputs of [Facts.Mode]. A zero mode is unknown or absent.
type Facts struct {
	Configured fs.FileMode // --file-mode
	Group      bool        // --file-group is set
	Existing   fs.FileMode // of the file that is replaced or reused
	Original   fs.FileMode // of the database on another host, or of this host's lost file
}

// Mode returns the file's permissions.
func (f Facts) Mode() fs.FileMode {
	allowed := 0o700 | cmp.Or(f.Original, f.Existing, PrivateMode)
	if f.Group { // The operator has chosen this group, so the original's group does not limit it.
		allowed |= 0o070
	}
	return cmp.Or(f.Configured, cmp.Or(f.Existing, DefaultMode)&allowed)
}

// Model returns the owner, group and mode for a new file that is about to be moved to path.
//
// The owner and group are those of the file that it replaces. Without one, root uses the directory's, because the
// application could not write to a file of root. The mode is the chosen one, else the replaced file's, else the fallback.
func Model(path string, chosen, fallback fs.FileMode) (fs.FileInfo, error) {
	old, err := os.Lstat(path)
	if err == nil {
		return model{old, cmp.Or(chosen, old.Mode()), old.Sys()}, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	dir, err := os.Stat(filepath.Dir(path))
	m := model{FileInfo: dir, mode: cmp.Or(chosen, fallback)}
	if err == nil && CanGiveAway() {
		m.owner = dir.Sys()
	}
	return m, err
}

// model overrides the mode and owner of a file's description.
type model struct {
	fs.FileInfo
	mode  fs.FileMode
	owner any // nil leaves the file to its creator
}

// Mode implements [fs.FileInfo].
func (m model) Mode() fs.FileMode { return m.mode }

// Sys implements [fs.FileInfo].
func (m model) Sys() any { return m.owner }
