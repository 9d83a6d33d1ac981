package dbfile

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// openEmptyTable returns an open database that has a table without rows, and no log.
func openEmptyTable(t *testing.T) *Database {
	dir, logger := t.TempDir(), slog.New(slog.DiscardHandler)
	log, err := txlog.Open(filepath.Join(dir, "log"), txlog.Options{Logger: logger})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, log.Close()) })
	d := New(&Shared{Logger: logger, Clock: clock.New(), TXLog: log, Gate: NewGate()}, "app", filepath.Join(dir, "app.db"),
		filepath.Join(dir, "state"), metrics.New(metrics.Sources{}).Database("app"), nil)
	dbtest.CreateTable(t, d.Path)
	testenv.Must(t, d.Open(t.Context(), false))
	t.Cleanup(func() { testenv.Must(t, d.Close(context.Background())) })
	return d
}

// whileBlocked starts an operation, calls change once the operation waits, and returns after both.
func whileBlocked(operation, change func()) {
	done := make(chan struct{})
	go func() { defer close(done); operation() }()
	synctest.Wait()
	change()
	<-done
}

// A file without rows is overwritten without a quarantine.
func TestRowCommittedDuringTheFenceKeepsTheFile(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d := openEmptyTable(t)
		app := dbtest.NewApplication(t, d.Path)
		dbtest.WantOutput(t, app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(1);"), "")
		whileBlocked(func() {
			if rowless, err := d.fenceIfRowless(t.Context()); rowless || err != nil {
				t.Errorf("rowless: %t, %v", rowless, err)
			}
		}, func() { app.Run("COMMIT;") })
		dbtest.SQLite(t, d.Path, "INSERT INTO t VALUES(2)")
		dbtest.WantRows(t, d.Path, "1 2")
	})
}

// Restoring the lost commits would overwrite the backup that an operator is putting in place.
func TestMainFileThatChangesAfterALostWALIsNotIntact(t *testing.T) {
	for name, c := range map[string]struct {
		change func(path string, cancel func()) error
		intact bool
	}{
		"unchanged":   {func(string, func()) error { return nil }, true},
		"written":     {func(path string, _ func()) error { return os.Chtimes(path, time.Time{}, time.Unix(1, 0)) }, false},
		"renamed":     {func(path string, _ func()) error { return os.Rename(path, path+".old") }, false},
		"interrupted": {func(_ string, cancel func()) error { cancel(); return nil }, false},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			d := openEmptyTable(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var intact bool
			before, err := d.File.Written()
			testenv.Must(t, err)
			whileBlocked(func() { intact = walRecovery{d: d}.onlyWALChanged(ctx, before, true) },
				func() { testenv.Must(t, c.change(d.Path, cancel)) })
			if intact != c.intact {
				t.Errorf("intact: %t, want %t", intact, c.intact)
			}
		})
	}
}
