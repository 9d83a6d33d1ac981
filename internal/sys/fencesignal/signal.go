package fencesignal

import "os"

// Watcher checks the signal of one database. The zero value is ready for use. It is not safe for concurrent use.
type Watcher struct{ wal *os.File }

// Raised reports whether a node signals that the database at path is fenced. Every call must pass the same path. The
// Watcher keeps the -wal file open until [Watcher.Close].
func (w *Watcher) Raised(path string) bool {
	if w.wal == nil && supported {
		w.wal, _ = os.Open(path + "-wal") // without the file, there is no signal
	}
	return w.wal != nil && isLocked(w.wal)
}

// Close releases the Watcher's file.
func (w *Watcher) Close() {
	if w.wal != nil {
		_ = w.wal.Close() // nothing was written
		w.wal = nil
	}
}
