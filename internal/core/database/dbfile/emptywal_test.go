package dbfile

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// idleSink is the sink of a capture that has nothing to ship.
type idleSink struct{ PrimarySink }

// newStoppingWAL returns a loggedWAL whose capture has ended.
func newStoppingWAL(t *testing.T) *loggedWAL {
	w := newLoggedWAL(t)
	c, err := w.Resume(t.Context(), CaptureOptions{Epoch: 1, Sink: idleSink{}, Sole: true}, w.last)
	testenv.Must(t, err)
	w.SetCapture(c)
	w.SetCapture(nil)
	testenv.Must(t, c.Close())
	testenv.Must(t, w.TXLog.Sync(t.Context()))
	return w
}

func TestCrashWhileEmptyingTheWALLosesNothing(t *testing.T) {
	for name, sql := range map[string]string{"no checkpoint": "", "unsynced checkpoint": "PRAGMA wal_checkpoint"} {
		t.Run(name, func(t *testing.T) {
			w := newStoppingWAL(t)
			synced := w.checkCrashes(func() {
				w.exec(sql)
				testenv.Must(t, w.SoleWAL.Empty(t.Context()))
			}, "1 2 3")
			if synced.wal != "" {
				t.Error("a power failure can bring back the WAL")
			}
		})
	}
}

func TestEmptyingTheWALStopsAtAFailedFsync(t *testing.T) {
	const main, wal = "../#/app.db", "../#/app.db-wal"
	durabletest.CheckFsyncs(t, func(string) func() error {
		w := newStoppingWAL(t)
		return func() error { return w.SoleWAL.Empty(t.Context()) }
	}, wal, main, wal, main, wal+" (empty)")
}

func TestDamagedFrameIsNotCheckpointedAtAStop(t *testing.T) {
	w := newStoppingWAL(t)
	w.damage(w.File.Wal(), sqlitefile.FrameOffset(3, 4096)+1000)
	before := w.image()
	testenv.Must(t, w.SoleWAL.Empty(t.Context()))
	if w.image() != before {
		t.Error("the files have changed")
	}
}

func TestFileThatIsOverwrittenDuringTheFsyncIsNotRecorded(t *testing.T) {
	w := newStoppingWAL(t)
	onFsync(t, w.Path, func(*os.File) {
		now, err := stampFiles(w.File, w.last.Post)
		testenv.Must(t, err)
		now.awaitLaterClock(w.File.Shm())
		w.damage(w.File.Main(), 2*4096+1000)
	})
	testenv.Must(t, w.SoleWAL.Empty(t.Context()))
	if w.SoleWAL.stamps.stillEmptied(w.File, w.last.Post) {
		t.Error("the overwritten file counts as logged")
	}
}

// A power failure can lose the main file's new ctime, but keep the pages that a checkpoint has written.
func TestRecordSurvivesARebootOnlyWithAnUnwrittenWAL(t *testing.T) {
	for script, want := range map[string]bool{`true`: true, `echo >$0; : >$0`: false, `rm $0`: false} {
		w := newStoppingWAL(t)
		testenv.Must(t, w.SoleWAL.Empty(t.Context()))
		testenv.Must(t, w.Close(t.Context()))
		dbtest.Run(t, "sh", "-c", script, w.Path+"-wal")
		onFsync(t, w.Path, func(*os.File) {})
		testenv.Must(t, w.Open(t.Context(), false))
		if got := w.SoleWAL.stamps.stillEmptied(w.File, w.last.Post); got != want {
			t.Errorf("after %q, the record matches = %t, want %t", script, got, want)
		}
	}
}

func TestStampIsUnusableUntilTheClockHasPassedIt(t *testing.T) {
	d := openEmptyTable(t)
	for _, future := range []filesStamp{{Main: fileStamp{Time: 1 << 62}}, {WAL: fileStamp{Time: 1 << 62}}} {
		if future.awaitLaterClock(d.File.Shm()) {
			t.Errorf("the clock has passed %+v", future)
		}
	}
}
