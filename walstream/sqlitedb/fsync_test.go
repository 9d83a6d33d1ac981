package sqlitedb_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func TestFsyncs(t *testing.T) {
	check := func(mode string, prepare func(path string) func() error, want ...string) {
		t.Helper()
		durabletest.CheckFsyncs(t, func(dir string) func() error {
			path := filepath.Join(dir, "db")
			shell(t, path, "pragma synchronous=off", "pragma journal_mode="+mode, "create table t(v)")
			return prepare(path)
		}, want...)
	}
	check("wal", func(path string) func() error {
		db := open(t, path)
		return func() error { return db.Sync(t.Context()) }
	}, "db-wal (empty)", "db")
	syncAfter := func(script string) func(string) func() error {
		return func(path string) func() error {
			db := open(t, path)
			shell(t, path, "insert into t values(1)")
			durable, err := db.SyncSince(t.Context(), sqlitedb.Checkpointed{})
			if err != nil {
				t.Fatal(err)
			}
			shell(t, path, "pragma synchronous=off", script)
			return func() error { _, err := db.SyncSince(t.Context(), durable); return err }
		}
	}
	check("wal", syncAfter("insert into t values(2)"), "db-wal")
	check("wal", syncAfter("pragma wal_checkpoint(PASSIVE)"), "db-wal", "db")
	check("wal", syncAfter("pragma wal_checkpoint(RESTART); insert into t values(2)"), "db-wal", "db")
	check("wal", func(path string) func() error { return open(t, path).SyncMain }, "db")
	check("wal", func(path string) func() error {
		l, err := sqlitedb.LockOut(t.Context(), path, false)
		if err != nil {
			t.Fatal(err)
		}
		return func() error { return errors.Join(l.Mark(), l.Close()) }
	}, "db")
	markFrozen := func(path string) func() error {
		f, err := sqlitedb.Freeze(t.Context(), path, false)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		return func() error { return f.SetMark(t.Context(), sqlitefile.MarkFenced) }
	}
	check("wal", markFrozen, "db-wal", "db-wal", "db")
	check("delete", markFrozen, "db")
}

func TestFailedFsyncIsRememberedUntilItsDataIsRewritten(t *testing.T) {
	for _, mainFails := range []bool{false, true} {
		db := open(t, newDatabase(t))
		shell(t, db.Path(), "INSERT INTO t(v) VALUES(1)")
		if mainFails {
			repair := breakSync(t, db.Main())
			_ = db.SyncMain()
			repair()
		}
		repair := breakSync(t, db.Wal())
		_ = db.Files().SyncWAL()
		repair()
		shell(t, db.Path(), "PRAGMA wal_checkpoint(TRUNCATE)")
		if db.Sync(t.Context()) == nil {
			t.Error("Sync succeeds before a commit has overwritten the WAL")
		}
		shell(t, db.Path(), "INSERT INTO t(v) VALUES(2)")
		if err := db.Sync(t.Context()); (err != nil) != mainFails {
			t.Errorf("the main file's fsync failed: %t, but Sync returns %v", mainFails, err)
		}
	}
}
