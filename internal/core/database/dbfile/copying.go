package dbfile

import (
	"io"
	"os"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// BeingCopied reports whether a program such as scp is still writing the file of a new database. That file was never adopted,
// has no WAL or journal, and is shorter than its header says. SQLite can commit nothing to it. The method does not wait for
// a lock.
func (d *Database) BeingCopied() bool {
	if d.History.exists() || !d.content.TryLock() {
		return false
	}
	defer d.content.Unlock()
	path := d.Target()
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 || d.state.get().Handle != reconcile.Closed {
		return false
	}
	for _, suffix := range []string{"-wal", "-journal"} {
		if other, err := os.Stat(path + suffix); err == nil && other.Size() > 0 { // a mere reader creates an empty WAL
			return false
		}
	}
	short := false
	_ = d.useClosedLocked(func(f *os.File) error { short = shorterThanHeader(f); return nil }) // a file that cannot be read does not count
	return short
}

// shorterThanHeader reports whether a file ends within its header, or before the last page that the header lists.
func shorterThanHeader(f *os.File) bool {
	head := make([]byte, sqlitefile.DBHeaderSize)
	if _, err := f.ReadAt(head, 0); err != nil {
		return err == io.EOF
	}
	h, err := sqlitefile.ParseDBHeader(head)
	if err != nil || h.VersionValid != h.ChangeCounter {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Size() < int64(h.PageCount)*int64(h.PageSize)
}
