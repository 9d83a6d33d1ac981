package dbfile

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestOnlyChangedFilesAreSyncedAndFailuresAreReported(t *testing.T) {
	w := newLoggedWAL(t)
	w.Progress.SetState(api.StatePrimary, nil)
	sync := func() (problem string) {
		w.SyncChanged(t.Context())
		return w.Progress.Status(w.Name, w.Path, time.Now()).Error
	}
	w.Unsynced.Add(w.Name)
	sync()
	redirect(t, w.File.Wal(), os.DevNull)
	if got := sync(); got != "" {
		t.Errorf("an unchanged file was fsynced again: %s", got)
	}
	w.Unsynced.Add(w.Name)
	if got, want := sync(), "a power failure can undo"; !strings.Contains(got, want) {
		t.Errorf("error after a failed fsync = %q, want %q", got, want)
	}
	redirect(t, w.File.Wal(), w.Path+"-wal")
	w.exec("PRAGMA wal_checkpoint(TRUNCATE); INSERT INTO t VALUES(4)")
	if got := sync(); got != "" {
		t.Errorf("error after the WAL was rewritten = %q, want none", got)
	}
}

func TestStalledFsyncDoesNotBlockItsCaller(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newLoggedWAL(t)
		w.Unsynced.Add(w.Name)
		unlock := w.LockContent()
		time.AfterFunc(2*maxFsyncWait, unlock)
		w.SyncChanged(t.Context())
		if w.Unsynced.Ticket(w.Name) == 0 {
			t.Error("SyncChanged has waited for the end of the stall")
		}
		testenv.Must(t, w.SyncFiles(t.Context()))
	})
}

func TestRestartSyncsOnlyRecentlyChangedFiles(t *testing.T) {
	for age, want := range map[time.Duration]bool{0: true, time.Hour: false} {
		d := openEmptyTable(t)
		testenv.Must(t, d.replica.ExpectWriters())
		testenv.Must(t, d.TXLog.Base(&walstream.Header{Database: d.Name, Kind: walstream.KindBase, Time: time.Now().Add(-age),
			PageSize: 4096, PageCount: 2, Post: dbtest.At(1, 1)}))
		testenv.Must(t, d.Close(t.Context()))
		testenv.Must(t, d.Open(t.Context(), false))
		if got := d.Unsynced.Ticket(d.Name) != 0; got != want {
			t.Errorf("%v after the last commit: needs an fsync = %t, want %t", age, got, want)
		}
	}
}

func TestCommitDuringAnFsyncNeedsAnotherFsync(t *testing.T) {
	w := newLoggedWAL(t)
	w.Unsynced.Add(w.Name)
	onFsync(t, w.Path, func(*os.File) { w.Unsynced.Add(w.Name) })
	testenv.Must(t, w.SyncFiles(t.Context()))
	if w.Unsynced.Ticket(w.Name) == 0 {
		t.Error("the commit counts as synced")
	}
}
