package dbfile

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"golang.org/x/sys/unix"
)

// redirect makes f a read-only descriptor of path. A device also fails every fsync.
func redirect(t *testing.T, f *os.File, path string) {
	other, err := os.Open(path)
	testenv.Must(t, err)
	testenv.Must(t, errors.Join(unix.Dup3(int(other.Fd()), int(f.Fd()), unix.O_CLOEXEC), other.Close()))
}

func TestFenceThatCannotBeWrittenIsReported(t *testing.T) {
	for name, fence := range map[string]func(*Database, context.Context) error{
		"Fence":               (*Database).Fence,
		"fenceWithin":         func(d *Database, ctx context.Context) error { return d.fenceWithin(ctx, 1<<50) },
		"fenceWithin forever": func(d *Database, ctx context.Context) error { return d.fenceWithin(ctx, 0) },
	} {
		d := newLoggedWAL(t).Database
		testenv.Must(t, d.replica.ExpectWriters()) // as a primary does
		redirect(t, d.File.Wal(), d.Path+"-wal")
		if err := fence(d, t.Context()); !errors.Is(err, unix.EBADF) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// After a crash, a fenced file without that record would count as an unmodified replica.
func TestWritableFileIsRecordedAsModifiedBeforeItIsFenced(t *testing.T) {
	for _, recordable := range []bool{true, false} {
		w := newLoggedWAL(t)
		if !recordable {
			testenv.Must(t, os.RemoveAll(w.Dir))
		}
		err := w.openAndFence(t.Context())
		if (err == nil) != recordable || w.replica.Record().Open != recordable || w.replica.Fenced() != recordable {
			t.Errorf("%+v, fenced: %t, error: %v", w.replica.Record(), w.replica.Fenced(), err)
		}
	}
}

func TestMarkInTheWALAloneCountsOnlyForAModifiedFile(t *testing.T) {
	d := openEmptyTable(t)
	for _, want := range []bool{false, true} {
		fenced, err := d.markCounts(sqlitefile.MarkFenced)
		if writable, _ := d.markCounts(sqlitefile.MarkWAL); fenced != want || writable || err != nil {
			t.Errorf("the mark counts: %t, its absence counts: %t, error: %v", fenced, writable, err)
		}
		testenv.Must(t, d.replica.Suspect())
	}
}

func TestUnfenceNeedsTheLeaseAndAWritableWAL(t *testing.T) {
	for want, lease := range map[error]bool{nil: true, ErrDeposed: false, unix.EBADF: true} {
		d := openEmptyTable(t)
		testenv.Must(t, errors.Join(d.fenceOpenFile(t.Context()), d.Close(t.Context()), d.Open(t.Context(), false)))
		_, lifted, err := d.Unfence(t.Context(), func() bool {
			if want == unix.EBADF {
				redirect(t, d.File.Wal(), d.Path+"-wal")
			}
			return lease && d.replica.Fenced()
		})
		marked, _ := d.HasFenceMark()
		if !errors.Is(err, want) || lifted != (want == nil) || marked == lifted || d.Unfenced() != lifted {
			t.Errorf("got %v, want %v; lifted: %t, marked: %t, unfenced: %t", err, want, lifted, marked, d.Unfenced())
		}
	}
}

func TestOnlyFsyncedAndCapturedFilesCountAsDurable(t *testing.T) {
	w := newLoggedWAL(t)
	if at, err := w.SyncForTrim(t.Context()); !at.IsZero() || err != nil {
		t.Errorf("without a capture, the file may lack logged commits, but got %s, %v", at, err)
	}
	testenv.Must(t, errors.Join(w.SyncFiles(t.Context()), w.fenceOpenFile(t.Context())))
	w.replica.Settle(w.last.Post)
	redirect(t, w.File.Wal(), os.DevNull)
	if at, err := w.SyncForTrim(t.Context()); !at.IsZero() || err == nil || w.SyncFiles(t.Context()) == nil {
		t.Errorf("a failed fsync is ignored: %s, %v", at, err)
	}
	_ = w.Close(t.Context()) // its fsync fails too
	if at, _ := w.SyncForTrim(t.Context()); !at.IsZero() || !errors.Is(w.SyncFiles(t.Context()), ErrAbsent) {
		t.Errorf("closed files count as synced, up to %s", at)
	}
}

// The state decides whether a file that replaces the database is fenced too.
func TestStateFollowsTheFenceOfAFileThatWasAlreadyWritable(t *testing.T) {
	d := openEmptyTable(t)
	if _, lifted, err := d.Unfence(t.Context(), func() bool { return true }); lifted || err != nil || !d.Unfenced() {
		t.Errorf("lifted: %t, unfenced: %t, error: %v", lifted, d.Unfenced(), err)
	}
	if err := d.Fence(t.Context()); err != nil || d.Unfenced() {
		t.Errorf("unfenced: %t, error: %v", d.Unfenced(), err)
	}
}

func TestUnfenceDoesNotSucceedWhileAFailedFenceHoldsTheLock(t *testing.T) {
	d := openEmptyTable(t)
	redirect(t, d.File.Wal(), d.Path+"-wal")
	_ = d.fenceOpenFile(t.Context())
	if _, _, err := d.Unfence(t.Context(), func() bool { return true }); !errors.Is(err, unix.EBADF) {
		t.Errorf("got %v", err)
	}
}

func TestUnexplainedPagesStayRecordedWhenTheFenceIsLifted(t *testing.T) {
	d := openEmptyTable(t)
	for _, want := range []bool{false, true} {
		testenv.Must(t, d.fenceOpenFile(t.Context()))
		if want {
			d.state.note(reconcile.Unexplained)
		}
		if _, err := d.liftFence(t.Context()); err != nil || d.replica.Record().Odd != want {
			t.Errorf("unexplained: %t, but got %+v, %v", want, d.replica.Record(), err)
		}
	}
}

// newGuardClient returns the client of a guard whose process does not run.
func newGuardClient(t *testing.T, d *Database) *guard.Client {
	c, err := guard.Open(guard.Config{Command: []string{"none"}, Node: "a", Timing: member.TimingLAN(), Logger: d.Logger})
	testenv.Must(t, err)
	return c
}

// unfenceGuarded makes the database writable as a primary does.
func (w *loggedWAL) unfenceGuarded() {
	c := newGuardClient(w.t, w.Database)
	w.t.Cleanup(func() { testenv.Must(w.t, errors.Join(w.Close(context.Background()), c.Close())) })
	w.Guard = c
	_, _, err := w.Unfence(w.t.Context(), func() bool { return true })
	testenv.Must(w.t, errors.Join(err, w.replica.ExpectWriters()))
}

func TestGuardKeepsADatabaseUntilItsFenceIsDurable(t *testing.T) {
	for name, c := range map[string]struct {
		happen                   func(*loggedWAL)
		fails, guarded, lockHeld bool
	}{
		"marked":         {happen: func(*loggedWAL) {}},
		"unwritable WAL": {func(w *loggedWAL) { redirect(w.t, w.File.Wal(), w.Path+"-wal") }, true, true, true},
		"removed WAL":    {func(w *loggedWAL) { testenv.Must(w.t, os.Remove(w.Path+"-wal")) }, false, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLoggedWAL(t)
			w.Quarantine.Path = t.TempDir()
			w.unfenceGuarded()
			c.happen(w)
			err := w.Fence(t.Context())
			listed := w.Guard.Databases()
			if (err != nil) != c.fails || w.Unfenced() != c.fails || (len(listed) == 1) != c.guarded ||
				c.guarded && listed[0].Locked != c.lockHeld {
				t.Errorf("the guard has %+v; unfenced: %t, error: %v", listed, w.Unfenced(), err)
			}
		})
	}
}

func TestDatabaseStaysGuardedAndOpenWhileATransactionBlocksTheFence(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newLoggedWAL(t)
		w.unfenceGuarded()
		app := dbtest.NewApplication(t, w.Path)
		dbtest.WantOutput(t, app.Run("BEGIN IMMEDIATE;"), "")
		err := w.fenceWithin(t.Context(), 10*time.Millisecond)
		if listed := w.Guard.Databases(); !errors.Is(err, context.DeadlineExceeded) || len(listed) != 1 || listed[0].Locked {
			t.Errorf("the guard has %+v, error: %v", listed, err)
		}
		if err := w.CloseDisplaced(t.Context()); err != nil || !w.IsOpen() {
			t.Errorf("during the transaction: open: %t, error: %v", w.IsOpen(), err)
		}
		app.Run("COMMIT;")
		if err := w.CloseDisplaced(t.Context()); err != nil || w.IsOpen() {
			t.Errorf("after the transaction: open: %t, error: %v", w.IsOpen(), err)
		}
	})
}

func TestDisplacedDatabaseWithoutItsWALStaysOpenForTheLockout(t *testing.T) {
	w := newLoggedWAL(t)
	testenv.Must(t, os.Remove(w.Path+"-wal"))
	if err := w.CloseDisplaced(t.Context()); err != nil || !w.IsOpen() {
		t.Errorf("open: %t, error: %v", w.IsOpen(), err)
	}
}

func TestShutdownFencesTheFileOrReportsThatItIsWritable(t *testing.T) {
	w := newLoggedWAL(t)
	testenv.Must(t, w.CloseFenced(t.Context()))
	if out := dbtest.TrySQLite(w.Path, "INSERT INTO t VALUES(4)"); !strings.Contains(out, "readonly") {
		t.Errorf("a write returned %q", out)
	}
	testenv.Must(t, os.Truncate(w.Path, 0))
	if err := w.CloseFenced(t.Context()); !errors.Is(err, sqlitedb.ErrEmptied) {
		t.Errorf("with an empty file: got %v", err)
	}
}

func TestFenceStaysIfTheGuardCannotBeNotified(t *testing.T) {
	d := openEmptyTable(t)
	testenv.Must(t, d.fenceOpenFile(t.Context()))
	d.Guard = newGuardClient(t, d)
	testenv.Must(t, d.Guard.Close())
	if _, lifted, err := d.Unfence(t.Context(), func() bool { return true }); lifted || err == nil || !d.replica.Fenced() {
		t.Errorf("lifted: %t, error: %v", lifted, err)
	}
}

func TestUnfenceForgetsTheLastSwitchover(t *testing.T) {
	d := openEmptyTable(t)
	testenv.Must(t, d.fenceOpenFile(t.Context()))
	d.Handover.last.Store(new(handoverRecord))
	_, _, err := d.Unfence(t.Context(), func() bool { return true })
	if err != nil || d.Handover.last.Load() != nil || d.Handover.ClosedAt.Load() == 0 {
		t.Errorf("switchover %+v, closed at %d, error: %v", d.Handover.last.Load(), d.Handover.ClosedAt.Load(), err)
	}
}

func TestFenceRejectsAForeignFileButNotAMissingOne(t *testing.T) {
	d := openEmptyTable(t)
	testenv.Must(t, errors.Join(d.Close(t.Context()), os.RemoveAll(d.Dir)))
	dbtest.SQLite(t, d.Path, "INSERT INTO t VALUES(1)")
	if err := d.Fence(t.Context()); !errors.Is(err, ErrForeign) {
		t.Errorf("got %v", err)
	}
	testenv.Must(t, errors.Join(os.Remove(d.Path), d.Fence(t.Context())))
}

func TestShutdownStopsWritersOfRemovedFiles(t *testing.T) {
	for _, suffix := range []string{"", "-wal"} {
		w := newLoggedWAL(t)
		w.Quarantine.Path = t.TempDir()
		app := dbtest.NewApplication(t, w.Path)
		app.Insert(4)
		testenv.Must(t, os.Remove(w.Path+suffix))
		testenv.Must(t, w.closeNow(t.Context(), w.observeFence(reconcile.Shutdown)))
		if app.Run("INSERT INTO t VALUES(5);") == "" {
			t.Errorf("a commit succeeded without app.db%s", suffix)
		}
	}
}
