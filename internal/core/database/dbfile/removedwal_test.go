package dbfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// growth adds about 50 pages.
const growth = "CREATE TABLE grown AS SELECT randomblob(200000)"

func TestCrashWhileRescuingARemovedWALTearsNothing(t *testing.T) {
	w := newLoggedWAL(t)
	w.exec("PRAGMA wal_checkpoint; INSERT INTO t VALUES(4);" + growth)
	testenv.Must(t, w.File.RemoveOwnWAL())
	synced := w.checkCrashes(func() { testenv.Must(t, w.rescue().try(false)) }, "1 2 3", "1 2 3 4")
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
		if w.rescue() != nil {
			t.Errorf("%s: a rescue has started", name)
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
			w := openIn(t, testenv.Tmpfs(t, t.TempDir(), c.diskBytes))
			w.exec("INSERT INTO t VALUES(1);" + growth)
			testenv.Must(t, w.File.RemoveOwnWAL())
			if err, wantFull := w.rescue().try(false), c.rows == ""; space.Full(err) != wantFull {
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

// openIn opens a database without a log in dir.
func openIn(t *testing.T, dir string) *loggedWAL {
	w := &loggedWAL{Database: openEmptyTable(t), t: t}
	testenv.Must(t, w.Close(t.Context()))
	w.Path = filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, w.Path)
	testenv.Must(t, w.Open(t.Context(), false))
	return w
}

func (w *loggedWAL) rescue() *walRescue {
	main, err := w.File.Written()
	testenv.Must(w.t, err)
	return newWALRescue(w.inspect, main, func() {})
}

func TestRescueFreesSupersededFramesOnlyIfNothingElseCanReadThem(t *testing.T) {
	for name, obstruct := range map[string]func(*loggedWAL) (end func()){
		"reader": func(w *loggedWAL) func() {
			reader := dbtest.NewApplication(w.t, w.Path)
			reader.Run("BEGIN; SELECT * FROM t;")
			return reader.Kill
		},
		"link": func(w *loggedWAL) func() {
			testenv.Must(w.t, os.Link(w.Path+"-wal", w.Path+".saved"))
			return func() { testenv.Must(w.t, os.Remove(w.Path+".saved")) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := openIn(t, testenv.Tmpfs(t, t.TempDir(), 1<<20))
			w.exec("INSERT INTO t VALUES(1); CREATE TABLE cache AS SELECT randomblob(100000) b;" +
				strings.Repeat("UPDATE cache SET b = randomblob(100000);", 5))
			end := obstruct(w)
			_ = os.WriteFile(w.Path+".filler", make([]byte, 1<<20), 0o600)
			testenv.Must(t, w.File.RemoveOwnWAL())
			r := w.rescue()
			for _, insist := range []bool{false, false, true} {
				if err := r.try(insist); !space.Full(err) || !w.inspect.framesIntact(r.header, 0, r.header.MaxFrame) {
					t.Fatalf("error = %v, want a full disk and an intact WAL", err)
				}
			}
			end()
			synced := w.checkCrashes(func() { testenv.Must(t, r.try(false)) }, "", "1")
			dbtest.WantOutput(t, fileImage{main: synced.main}.rows(t), "1")
		})
	}
}

func TestRescueWithoutFallocate(t *testing.T) {
	dir := testenv.Tmpfs(t, t.TempDir(), 1<<20) // skips the test without the right to mount
	dbtest.Run(t, "mount", "-t", "ramfs", "ramfs", dir)
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	w := openIn(t, dir)
	w.exec("INSERT INTO t VALUES(1);" + growth)
	testenv.Must(t, w.File.RemoveOwnWAL())
	synced := w.checkCrashes(func() { testenv.Must(t, w.rescue().try(false)) }, "", "1")
	dbtest.WantOutput(t, fileImage{main: synced.main}.rows(t), "1")
}

func TestBackupThatArrivesDuringTheRescueWins(t *testing.T) {
	w := newLoggedWAL(t)
	testenv.Must(t, w.File.RemoveOwnWAL())
	var backup fileImage
	onFsync(t, w.Path, func(*os.File) {
		w.damage(w.File.Main(), 10*4096)
		backup.main = w.image().main
	})
	if err := w.rescue().try(false); !errors.Is(err, errFilesChanged) || w.image() != backup {
		t.Errorf("error = %v, and the backup is intact = %t", err, w.image() == backup)
	}
}

func TestRescueTrustsOnlyPagesWithTheRightChecksum(t *testing.T) {
	for damaged, want := range map[uint32]bool{1: true, 3: false, 4: false} { // superseded, logged and unlogged
		w := newLoggedWAL(t)
		w.exec("INSERT INTO u VALUES(4)")
		w.damage(w.File.Wal(), sqlitefile.FrameOffset(damaged, 4096)+1000)
		testenv.Must(t, w.File.RemoveOwnWAL())
		if got := w.rescue().matchesLog; got != want {
			t.Errorf("frame %d is damaged: matchesLog = %t, want %t", damaged, got, want)
		}
	}
}
