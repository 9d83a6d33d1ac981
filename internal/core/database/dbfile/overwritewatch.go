package dbfile

import (
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// OverwriteWatch detects a copy over the main file while no capture runs. SQLite writes to that file only in a checkpoint,
// which changes the wal-index. A write beside an unchanged wal-index has therefore bypassed SQLite. After a commit or a
// checkpoint, the watch detects nothing until it is started again. The zero value is stopped.
type OverwriteWatch struct {
	file   *sqlitedb.DB
	header sqlitefile.IndexHeader
	copied uint32 // the number of checkpointed frames
	main   sqlitedb.Written
}

// Start records the present state of a file.
func (w *OverwriteWatch) Start(file *sqlitedb.DB) {
	w.Stop()
	// Start reads the wal-index first, and Detected reads it last, so that neither misses a concurrent checkpoint.
	header, ok := file.Index().Header()
	copied := file.Index().Backfill()
	if main, err := file.Written(); ok && err == nil {
		*w = OverwriteWatch{file: file, header: header, copied: copied, main: main}
	}
}

// Stop ends the watch.
func (w *OverwriteWatch) Stop() { *w = OverwriteWatch{} }

// Detected reports whether the file is known to have been written outside SQLite since Start.
func (w *OverwriteWatch) Detected() bool {
	if w.file == nil {
		return false
	}
	if main, err := w.file.Written(); err != nil || main == w.main {
		return false
	}
	attempted := w.file.Index().Attempted()
	header, ok := w.file.Index().Header()
	return ok && header == w.header && attempted == w.copied
}
