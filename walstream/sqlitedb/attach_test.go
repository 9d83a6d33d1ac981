package sqlitedb_test

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// unparsableDatabase returns a database for which SchemaError shows whether SQLite has opened it. Its WAL has a commit,
// and the returned DB keeps its wal-index in use.
func unparsableDatabase(t *testing.T) (string, *sqlitedb.DB) {
	path := newDatabase(t, "create view v as select 1")
	user := open(t, path)
	shell(t, path, "pragma writable_schema=on", "update sqlite_schema set sql = sql || ' IN A NEW WAY' where name = 'v'")
	return path, user
}

func TestAttachSkipsSQLiteOnlyForAnIntactIndexInUse(t *testing.T) {
	for name, c := range map[string]struct {
		prepare    func(*testing.T, *sqlitedb.DB)
		wantSQLite bool
	}{
		"in use":        {func(*testing.T, *sqlitedb.DB) {}, false},
		"unused":        {func(t *testing.T, user *sqlitedb.DB) { testenv.Must(t, user.Close()) }, true},
		"torn":          {tearIndex, true},
		"missing":       {func(t *testing.T, user *sqlitedb.DB) { testenv.Must(t, os.Remove(user.Path()+"-shm")) }, true},
		"truncated WAL": {func(t *testing.T, user *sqlitedb.DB) { testenv.Must(t, user.Wal().Truncate(0)) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			path, user := unparsableDatabase(t)
			c.prepare(t, user)
			db, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{Attach: true})
			if err == nil {
				defer db.Close()
				err = db.SchemaError()
			}
			if usedSQLite := err != nil; usedSQLite != c.wantSQLite {
				t.Errorf("SQLite opened the database: %t (%v), want %t", usedSQLite, err, c.wantSQLite)
			}
		})
	}
}

func TestAttachedDatabaseKeepsItsWALAfterTheOtherUsersHaveLeft(t *testing.T) {
	path := newDatabase(t)
	user := open(t, path)
	db, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{Attach: true})
	testenv.Must(t, err)
	defer db.Close()
	testenv.Must(t, user.Close())
	shell(t, path, "insert into t values(1, 1)")
	if replaced, err := db.Replaced(); replaced {
		t.Errorf("the last connection has deleted the WAL: %v", err)
	}
	if h, ok := db.Index().Header(); !ok || h.MaxFrame == 0 {
		t.Errorf("the wal-index header is %+v, want the commit", h)
	}
}
