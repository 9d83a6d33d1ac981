package dbfile

import (
	"errors"
	"io/fs"
	"net/url"
	"os"

	"github.com/mattn/go-sqlite3"
)

// InitializeEmpty turns a zero-length file that an application has open into a database without tables, which a follower
// then fills in place. Otherwise the first replica would replace the file, and the application would combine the unlinked
// file with the replica's WAL. A file that no process has open is left to be replaced, which needs less disk space.
func (u *Unadopted) InitializeEmpty() {
	d := u.d
	// In the application's process, checkUnopened would drop the application's locks.
	if d.History.exists() || d.Embedded || d.Replace || !d.emptied() {
		return
	}
	for _, suffix := range []string{"-wal", "-journal"} { // SQLite would delete them, and they may hold data
		if _, err := os.Lstat(d.Target() + suffix); !errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
	if !errors.Is(checkUnopened(d.Path), errOpenElsewhere) {
		return
	}
	uri := url.URL{Scheme: "file", OmitHost: true, Path: d.Path, RawQuery: "mode=rw&_journal_mode=WAL"}
	conn, err := new(sqlite3.SQLiteDriver).Open(uri.String())
	if err == nil {
		err = conn.Close()
	}
	if err != nil {
		d.Logger.Warn("cannot reuse the empty file that an application has open; restart the application once the replica is complete",
			"database", d.Name, "path", d.Path, "error", err)
	}
}
