package sqlitedb

import (
	"fmt"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Stamp is a database file's change time and size, used to detect writes. See [sqlitefile.Stamp].
type Stamp = sqlitefile.Stamp

// Stamp returns the database file's current change time and size, for detecting writes.
func (db *DB) Stamp() (Stamp, error) { return sqlitefile.StampOf(db.main) }

// Written is a database file's modification time, in Unix nanoseconds, and its size. Changing the file's
// mode, owner or links does not affect it.
type Written struct{ At, Size int64 }

// Written returns the current modification time and size of the database file.
func (db *DB) Written() (Written, error) {
	info, err := db.main.Stat()
	if err != nil {
		return Written{}, fmt.Errorf("read modification time of the database file: %w", err)
	}
	return Written{At: info.ModTime().UnixNano(), Size: info.Size()}, nil
}

// Touched reports whether anything other than this DB has modified the database file since the last call, or
// since Open. It is intended for replicas, to which no other process should write. It compares the file's
// change time and size, so a chmod counts as a modification. It returns false while this DB is checkpointing.
func (db *DB) Touched() (bool, error) { return db.touched(true) }

// StillTouched reports whether anything other than this DB has modified the database file since the last call
// to [DB.Touched], or since Open. Unlike Touched, it does not reset that condition. It returns false while this
// DB is checkpointing.
func (db *DB) StillTouched() (bool, error) { return db.touched(false) }

func (db *DB) touched(consume bool) (bool, error) {
	if !db.ckpt.TryLock() {
		return false, nil
	}
	defer db.ckpt.Unlock()
	now, err := db.Stamp()
	if err != nil {
		return false, err
	}
	last := db.ckpt.stamp
	if consume {
		db.ckpt.stamp = now
	}
	return last != now && last != Stamp{}, nil
}
