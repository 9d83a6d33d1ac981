package dbfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/space"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// growth adds about 50 pages.
const growth = "CREATE TABLE grown AS SELECT randomblob(200000)"

func TestCrashWhileRescuingARemovedWALTearsNothing(t *testing.T) {
	w := newLoggedWAL(t)
	w.exec("PRAGMA wal_checkpoint; INSERT INTO t VALUES(4);" + growth)
	testenv.Must(t, w.File.RemoveOwnWAL())
	synced := w.checkCrashes(func() { testenv.Must(t, rescueRemovedWAL(w.inspect)) }, "1 2 3", "1 2 3 4")
	dbtest.WantOutput(t, fileImage{main: synced.main}.rows(t), "1 2 3 4")
}

func TestRemovedWALIsNotRescuedIfDamagedOrReplaced(t *testing.T) {
	for name, happen := range map[string]func(*loggedWAL){
		"damaged":  func(w *loggedWAL) { w.damage(w.File.Wal(), sqlitefile.FrameOffset(2, 4096)) },
		"replaced": func(w *loggedWAL) { testenv.Must(t, os.WriteFile(w.Path+"-wal", []byte("a backup's WAL"), 0o600)) },
	} {
		w := newLoggedWAL(t)
		testenv.Must(t, w.File.RemoveOwnWAL())
		happen(w)
		before := w.image()
		testenv.Must(t, rescueRemovedWAL(w.inspect))
		if w.image() != before {
			t.Errorf("%s: the files have changed", name)
		}
	}
}

func TestRescueOnAFullDiskCopiesAllOrNothing(t *testing.T) {
	for name, c := range map[string]struct {
		diskBytes int64
		rows      string
	}{
		"no room for the growth":  {350_000, ""},
		"no room for the journal": {550_000, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := testenv.Tmpfs(t, t.TempDir(), c.diskBytes)
			w := &loggedWAL{Database: openEmptyTable(t), t: t}
			testenv.Must(t, w.Close(t.Context()))
			w.Path = filepath.Join(dir, "app.db")
			dbtest.CreateTable(t, w.Path)
			testenv.Must(t, w.Open(t.Context(), false))
			w.exec("INSERT INTO t VALUES(1);" + growth)
			testenv.Must(t, w.File.RemoveOwnWAL())
			if err, wantFull := rescueRemovedWAL(w.inspect), c.rows == ""; space.Full(err) != wantFull {
				t.Errorf("error = %v, want a full disk = %t", err, wantFull)
			}
			dbtest.WantOutput(t, w.image().rows(t), c.rows)
			if w.image().wal != "" {
				t.Error("the journal still takes space")
			}
		})
	}
}

func TestDamagedWALIsDeletedOnlyAfterItsPagesAreDurable(t *testing.T) {
	w := newLoggedWAL(t)
	_, err := w.File.Checkpoint(1)
	testenv.Must(t, err)
	w.damage(w.File.Wal(), sqlitefile.FrameOffset(1, 4096))
	var synced fileImage
	onFsync(t, w.Path, func(f *os.File) {
		if f == w.File.Main() {
			synced = w.image()
		}
	})
	if got := salvageWAL(t.Context(), w.inspect, w.Logger); got != checkpointed {
		t.Fatalf("salvageWAL() = %v, want %v", got, checkpointed)
	}
	if synced.wal == "" {
		t.Fatal("the main file was not fsynced before the WAL was deleted")
	}
	dbtest.WantOutput(t, fileImage{main: synced.main}.rows(t), "1 2 3")
}
