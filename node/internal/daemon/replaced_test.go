package daemon

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func (r *testNode) reportsReplacement() bool {
	return slices.ContainsFunc(r.status().Problems, func(p api.Finding) bool { return p.Code == health.CodeReplaced })
}

// joiner returns the configuration of a new host, which inherits the archive.
func (k *testArchive) joiner(name string, peer *testNode) Config {
	cfg := k.config()
	cfg.Name, cfg.Archive, cfg.Peers = name, "", []string{peer.peer()}
	return cfg
}

func TestJoinToReplacedClusterFails(t *testing.T) {
	t.Parallel()
	for name, token := range map[string]bool{"recovered with the token": true, "adopted": false} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			cfg, spare := k.config(), k.config()
			dbtest.CreateTable(t, cfg.Databases[0].Path)
			old := start(t, cfg)
			old.stopMayFail = true
			k.archiveRow(old, cfg, 1)
			if spare.Adopt = true; !token {
				spare.Token = ""
			}
			newer := start(t, spare)
			k.archiveRow(newer, spare, 2)

			// The older cluster is idle, so only the join makes it read the archive.
			joining := k.joiner("n2", old)
			joining.Listen, joining.HTTP, joining.Logger = "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.DiscardHandler)
			ctx, cancel := context.WithTimeout(virtualtest.Context(t), time.Minute)
			defer cancel()
			err := Run(ctx, joining)
			if err == nil || !strings.Contains(err.Error(), "--peers "+newer.peer()) || !strings.Contains(err.Error(), "Take an archive back") {
				t.Fatalf("the join returns %v, want both remedies", err)
			}
			if !old.reportsReplacement() || newer.reportsReplacement() {
				t.Errorf("a replacement is reported by the older cluster: %t, and by the newer: %t", old.reportsReplacement(), newer.reportsReplacement())
			}

			newer.stop()
			old.stop()
			cfg.Adopt = true
			old = start(t, cfg)
			k.archiveRow(old, cfg, 3)
			start(t, k.joiner("n2", old)).waitServed("app")
			spare.Adopt = false
			newer = start(t, spare)
			newer.stopMayFail = true
			newer.waitFor("the report that the archive was taken back", newer.reportsReplacement)
		})
	}
}

func TestLoneFollowerLearnsOfItsReplacement(t *testing.T) {
	testenv.Extended(t, "starts two clusters")
	t.Parallel()
	for name, c := range map[string]struct{ adopted, restarted bool }{
		"running": {}, "restarted": {restarted: true}, "running, adopted": {adopted: true}, "restarted, adopted": {true, true},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			cfg, spare := k.config(), k.config()
			dbtest.CreateTable(t, cfg.Databases[0].Path)
			old := start(t, cfg)
			k.archiveRow(old, cfg, 1)
			second := k.joiner("n2", old)
			follower := start(t, second)
			follower.waitServed("app")
			follower.waitFor("the archive's state", func() bool { return follower.status().Archive.State == api.ArchiveOK })
			if c.restarted {
				follower.stop()
			}
			old.stop()
			if spare.Adopt = true; c.adopted {
				spare.Token = ""
			}
			k.runOnce(spare, 2)
			if c.restarted {
				follower = start(t, second)
			}

			time.Sleep(health.RecoverAfter) // virtual
			if !follower.reportsReplacement() {
				t.Errorf("the follower does not report the replacement: %+v", follower.status().Problems)
			}
			// "lsnode status" combines the problems of the members, which a restarted node may not know.
			combined := follower.node.Load().overviews.ClusterStatus(t.Context(), time.Second).Problems
			if !slices.ContainsFunc(combined, func(p api.Finding) bool { return p.Code == health.CodeReplaced }) {
				t.Errorf("the cluster's status omits the replacement: %+v", combined)
			}
			time.Sleep(time.Minute)
			if status := follower.get("/v1/status"); strings.Contains(status, "lsnode recover") {
				t.Errorf("the follower advises lsnode recover: %s", status)
			}
		})
	}
}

func TestMistakenArchiveIsNoReplacement(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k, other := newTestArchive(t), newTestArchive(t)
		cfg, theirs := k.config(), other.config()
		dbtest.CreateTable(t, cfg.Databases[0].Path)
		dbtest.CreateTable(t, theirs.Databases[0].Path)
		k.runOnce(cfg, 1)
		other.runOnce(theirs, 1)
		cfg.Archive = theirs.Archive
		n := start(t, cfg)
		n.awaitLockedOut()
		testenv.Must(t, replication.CheckNotReplaced(virtualtest.Context(t), cfg.Token, []string{n.peer()}))
	})
}

func TestPrimaryIntroducesOnlyTheApplicationsPaths(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		cfg.Archive, cfg.DBDir = "", t.TempDir()
		testenv.Must(t, os.MkdirAll(cfg.DataDir, 0o700))
		cfg.Databases = append(cfg.Databases, Database{Name: "inner", Path: filepath.Join(cfg.DataDir, "inner.db")})
		for _, path := range []string{cfg.Databases[0].Path, cfg.Databases[1].Path, filepath.Join(cfg.DBDir, "tenant.db")} {
			dbtest.CreateTable(t, path)
		}
		n := start(t, cfg)
		n.waitServed("app", "inner", "tenant")
		members := replication.Introduce(virtualtest.Context(t), cfg.Token, []string{n.peer()})
		if len(members) != 1 || members[0].Layout == nil {
			t.Fatalf("Introduce() = %+v", members)
		}
		if got, want := members[0].Layout.Paths, (map[string]string{"app": cfg.Databases[0].Path}); !maps.Equal(got, want) {
			t.Errorf("paths = %v, want %v", got, want)
		}
	})
}
