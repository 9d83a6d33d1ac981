package daemon

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// wantArchived restores the newest state from the archive and checks its rows.
func (k *testArchive) wantArchived(rows string) {
	k.t.Helper()
	plan, err := restore.NewSource(k.store, "app").Plan(k.t.Context(), restore.Target{})
	testenv.Must(k.t, err)
	path := filepath.Join(k.t.TempDir(), "restored.db")
	_, err = restore.File(k.t.Context(), k.store, plan, path, restore.FileOptions{})
	testenv.Must(k.t, err)
	dbtest.WantRows(k.t, path, rows)
}

func (k *testArchive) client(n *testNode) *api.Client {
	return &api.Client{Address: strings.TrimPrefix(n.url, "http://"), HTTP: n.http, Token: k.token.Reveal()}
}

// slowPolicy has intervals so long that only the first backup is scheduled during a test.
var slowPolicy = policy.Policy{Segment: 20 * time.Minute, Compaction: []time.Duration{time.Hour}}

// A primary that stops without a successor archives its last commits first, regardless of the archive
// interval. This matters because the host's disk may be deleted with its container.
func TestStopArchivesTail(t *testing.T) {
	t.Parallel()
	virtualtest.RunSub(t, "of a lone node", func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		cfg.ArchivePolicy = slowPolicy
		dbtest.CreateTable(t, cfg.Databases[0].Path)
		n := start(t, cfg)
		n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES(1)")
		if synced, err := k.client(n).SyncArchived(t.Context(), "app", dbtest.Soon); err != nil || !synced.Archived {
			t.Fatalf("sync to the archive: %+v, %v", synced, err)
		}
		k.wantArchived("1")
		dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES(2)")
		n.stop()
		k.wantArchived("1 2")
	})
	virtualtest.RunSub(t, "while failover is paused", func(t *testing.T) {
		k := newTestArchive(t)
		var nodes []*testNode
		var first Config
		for _, name := range []string{"n1", "n2", "n3"} {
			cfg := k.config()
			cfg.Name, cfg.ArchivePolicy = name, slowPolicy
			if len(nodes) == 0 {
				first = cfg
				dbtest.CreateTable(t, first.Databases[0].Path)
			} else {
				cfg.Peers = []string{nodes[0].peer()}
			}
			nodes = append(nodes, start(t, cfg))
			nodes[0].waitFor("a term as primary", func() bool { return nodes[0].state("app") == api.StatePrimary })
		}
		for _, n := range nodes[1:] {
			n.waitFor("a copy", func() bool { return n.state("app") == api.StateStreaming })
		}
		testenv.Must(t, k.client(nodes[0]).Pause(t.Context(), dbtest.Soon))
		dbtest.SQLite(t, first.Databases[0].Path, "INSERT INTO t VALUES(1)")
		nodes[0].stop()
		k.wantArchived("1")
	})
}
