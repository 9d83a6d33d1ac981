package archiving

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// The plan has found an outdated download, which an operator then replaces.
func TestRecoveryRemovesOnlyItsOwnDownload(t *testing.T) {
	dir, quiet := t.TempDir(), slog.New(slog.DiscardHandler)
	log, err := txlog.Open(filepath.Join(dir, "log"), txlog.Options{Logger: quiet})
	testenv.Must(t, err)
	defer log.Close()
	path := filepath.Join(dir, "app.db")
	dbtest.SQLite(t, path, "CREATE TABLE t(a); INSERT INTO t VALUES(77)")
	d := &database.Database{Database: dbfile.New(&dbfile.Shared{Logger: quiet, TXLog: log}, "app", path, filepath.Join(dir, "state"), nil, nil)}
	if err := (plannedRestore{d: d, action: removeDownload}).prepareFile(t.Context()); err == nil {
		t.Error("the recovery continues")
	}
	dbtest.WantRows(t, path, "77")
}
