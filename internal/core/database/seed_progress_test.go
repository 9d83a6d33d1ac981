package database

import (
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/pull"
)

// The status shows the progress of a replica's initial download only while the download runs. A later repair
// does not show that old progress.
func TestCopyProgress(t *testing.T) {
	d := &Database{Database: &dbfile.Database{Name: "app", Progress: dbfile.NewProgress(), Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}}}
	progress := func() *api.Progress { return d.Progress.Status("app", "", time.Now()).Progress }
	d.Progress.SetState(api.StateSeeding, nil)
	if got := progress(); got != nil {
		t.Errorf("before anything is known: %+v", got)
	}
	d.reportProgress(pull.Progress{Done: 3, Total: 10})
	if got := progress(); got == nil || *got != (api.Progress{Done: 3, Total: 10, Unit: "pages"}) || got.Percent() != 30 {
		t.Errorf("from another node: %+v", got)
	}
	d.ReportRestore(restore.Progress{Bytes: 5, AllBytes: 20})
	if got := progress(); got == nil || *got != (api.Progress{Done: 5, Total: 20, Unit: "bytes"}) {
		t.Errorf("from the archive: %+v", got)
	}
	d.Progress.SetState(api.StateStreaming, nil)
	if got := progress(); got != nil {
		t.Errorf("of a copy that is whole: %+v", got)
	}
	d.Progress.SetState(api.StateRepairing, nil)
	if got := progress(); got != nil {
		t.Errorf("of a repair, what was of the seed: %+v", got)
	}
}
