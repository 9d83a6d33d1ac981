package daemon

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
)

// A follower's status and metrics show the archive state that the primary sees, even while no commits are
// made.
func TestFollowerReportsArchiveState(t *testing.T) {
	virtualtest.Run(t, testFollowerReportsArchiveState)
}

func testFollowerReportsArchiveState(t *testing.T) {
	k := newTestArchive(t)
	cfg := k.config()
	// Use a fixed port, so that the follower finds the primary again after the primary restarts.
	cfg.Listen, cfg.HTTP = freeAddress(t), "127.0.0.1:0"
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	n1 := startWith(t, cfg)
	reports := func(n *testNode, want api.ArchiveState) api.Archive {
		t.Helper()
		var got api.Archive
		n.waitFor("an archive that is "+string(want), func() bool {
			got = n.status().Archive
			return got.State == want && len(got.Databases) == 1 && n.metric(`lsnode_archive_state{state="`+string(want)+`"}`) == 1
		})
		return got
	}
	reports(n1, api.ArchiveOK)
	n2 := start(t, Config{Name: "n2", DataDir: filepath.Join(t.TempDir(), "n2"), Nonvoter: true, Token: cfg.Token,
		Peers: []string{cfg.Listen}, Archive: cfg.Archive})
	reports(n2, api.ArchiveOK)

	n1.stop()
	back := k.makeUnavailable()
	n1 = startWith(t, cfg)
	if got := reports(n2, api.ArchiveFailing); !strings.Contains(got.Reason+got.Databases[0].Error, k.dir) {
		t.Errorf("the follower does not show the primary's error: %+v", got)
	}
	back()
	dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES(1)")
	reports(n2, api.ArchiveOK)

	n1.stop()
	cfg.Archive = ""
	startWith(t, cfg)
	if got := reports(n2, api.ArchiveUnknown); got.Reason == "" {
		t.Errorf("no reason is given: %+v", got)
	}
}
