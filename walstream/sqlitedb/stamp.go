package sqlitedb

import (
	"fmt"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Stamp changes with every write to a database file, also with some that change nothing of its
// content.
type Stamp = sqlitefile.Stamp

// Stamp returns that of the database file now.
func (db *DB) Stamp() (Stamp, error) { return sqlitefile.StampOf(db.main) }

// Written is when the database file was written to last, in nanoseconds, and how long it was then.
// Another mode or owner, or a link to it, changes nothing of that.
type Written struct{ At, Size int64 }

// Written returns that of the database file now.
func (db *DB) Written() (Written, error) {
	info, err := db.main.Stat()
	if err != nil {
		return Written{}, fmt.Errorf("look when the database file was written: %w", err)
	}
	return Written{At: info.ModTime().UnixNano(), Size: info.Size()}, nil
}

// Touched tells, once, whether anybody but [DB.Checkpoint] has written to the database file
// since the last call. It is for a copy, to which nobody else has to.
func (db *DB) Touched() (bool, error) { return db.touched(true) }

// StillTouched tells whether [DB.Touched] has something to tell, and leaves that to it.
func (db *DB) StillTouched() (bool, error) { return db.touched(false) }

func (db *DB) touched(told bool) (bool, error) {
	if !db.ckpt.TryLock() {
		return false, nil
	}
	defer db.ckpt.Unlock()
	now, err := db.Stamp()
	if err != nil {
		return false, err
	}
	last := db.ckpt.stamp
	if told {
		db.ckpt.stamp = now
	}
	return last != now && last != Stamp{}, nil
}
