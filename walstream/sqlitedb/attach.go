package sqlitedb

import "github.com/lsnode/lsnode/walstream/sqlitefile"

// attach implements [Options.Attach]. It reports whether the DB is open. Otherwise, the caller must close the DB and
// let SQLite open the database, which creates or recovers its files, or reports what is wrong with them.
func (db *DB) attach() bool {
	if db.openMain() != nil || !db.foundInWALMode || db.openWALFiles() != nil {
		return false
	}
	// An unused wal-index may be stale, and SQLite rebuilds it only if nobody has locked it. So check before locking.
	// The second check excludes a first user that has died before it could reset the index.
	if !db.indexInUse() || db.lockIndex() != nil || !db.indexInUse() {
		return false
	}
	h, ok := db.index.Header()
	samePageSize := h.MaxFrame == 0 || h.PageSize == db.pageSize
	if !ok || !samePageSize || db.Check() != nil {
		return false
	}
	var err error
	db.ckpt.stamp, err = db.Stamp()
	return err == nil
}

// indexInUse reports whether a connection or another DB has the wal-index open.
func (db *DB) indexInUse() bool {
	_, used, err := sqlitefile.Holder(db.shm, sqlitefile.LockDMS)
	return used && err == nil
}
