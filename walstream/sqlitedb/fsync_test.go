package sqlitedb_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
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
	check("wal", markFrozen, "db-wal", "db")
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

// A WAL restart publishes its header before it resets the count of checkpointed frames. If a sync recorded the new salt with
// the old count, a later checkpoint of the same length would look like none.
func TestSyncDuringAWALRestartDoesNotHideALaterCheckpoint(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		path := filepath.Join(dir, "db")
		shell(t, path, "pragma journal_mode=wal", "create table t(v)")
		db := open(t, path)
		shell(t, path, "insert into t values(1)")
		setBackfill(t, path, 2)
		durable, err := db.SyncSince(t.Context(), sqlitedb.Checkpointed{})
		testenv.Must(t, err)
		setBackfill(t, path, 0)
		shell(t, path, "pragma synchronous=off", "insert into t values(2)", "pragma wal_checkpoint(PASSIVE)")
		if frames := db.Index().Backfill(); frames != 2 {
			t.Fatalf("the checkpoint has copied %d frames, want 2", frames)
		}
		return func() error { _, err := db.SyncSince(t.Context(), durable); return err }
	}, "db-wal", "db")
}

// setBackfill overwrites the wal-index's count of checkpointed frames. It uses another process, because closing the file in
// this one would drop SQLite's locks.
func setBackfill(t *testing.T, path string, frames uint32) {
	t.Helper()
	dd := exec.Command("dd", "of="+path+"-shm", "bs=4", "seek=24", "conv=notrunc")
	dd.Stdin = bytes.NewReader(binary.NativeEndian.AppendUint32(nil, frames))
	if out, err := dd.CombinedOutput(); err != nil {
		t.Fatalf("dd: %v: %s", err, out)
	}
}

// The count tells the DB's owner to compare the files with the disk, even after [sqlitedb.DB.Sync] has recovered.
func TestEveryFailedFsyncIsCounted(t *testing.T) {
	db := open(t, newDatabase(t))
	defer breakSync(t, db.Wal())()
	defer breakSync(t, db.Main())()
	for i, sync := range []func() error{db.Files().SyncWAL, db.SyncMain} {
		if err := sync(); err == nil || db.SyncFailures() != i+1 {
			t.Errorf("fsync %d returns %v, and SyncFailures() = %d", i+1, err, db.SyncFailures())
		}
	}
}
