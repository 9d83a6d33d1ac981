package daemon

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestApplicationCanWriteAsSoonAsAColdStartRunsIt(t *testing.T) {
	k := newTestArchive(t)
	k.claim()
	k.addSnapshot("app", 1, 1, "INSERT INTO t VALUES(0)")
	cfg := k.config()
	path := cfg.Databases[0].Path
	cfg.Exec = fmt.Sprintf("sqlite3 -cmd '.timeout 5000' %s 'UPDATE t SET a=1'; echo $? >%[1]s.status; exec sleep 600", path)
	var status []byte
	start(t, cfg).waitFor("the application's write", func() bool {
		status, _ = os.ReadFile(path + ".status") // absent until then
		return len(status) > 0
	})
	if got := strings.TrimSpace(string(status)); got != "0" {
		t.Errorf("sqlite3 exited with %s, want 0", got)
	}
}

// Each node starts on an empty disk, commits, and stops immediately.
func TestRestoreStaysShortAfterManyColdStarts(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.claim()
		k.addSnapshot("app", 1, 1, "INSERT INTO t VALUES(0)")
		for i := range 10 {
			cfg := k.config()
			n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, fmt.Sprint(i))
			dbtest.SQLite(t, cfg.Databases[0].Path, "UPDATE t SET a=a+1")
			n.stop()
		}
		plan, err := restore.NewSource(k.store, "app").Plan(t.Context(), restore.Target{})
		testenv.Must(t, err)
		if got := len(plan.Steps); got < 3 || got > 4 {
			t.Errorf("a restore reads %d objects, want the snapshot of the eighth start and the two or three segments since", got)
		}
	})
}
