package durable

import "io/fs"

// DatabaseMode returns the mode that SQLite would give a new database file: 0644, restricted by the process's
// umask. Apply this mode to a database that was built in a private temporary file.
func DatabaseMode() fs.FileMode { return 0o644 &^ umask() }
