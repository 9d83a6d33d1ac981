package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestLostCommitsAreAProblemUntilAccepted(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for _, name := range []string{"replaced file", "idle image", "image with new commits", "current image"} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			cfg := k.config()
			path, home, image := cfg.Databases[0].Path, filepath.Dir(cfg.DataDir), filepath.Join(t.TempDir(), "image")
			var n *testNode
			boot := func(want bool) {
				t.Helper()
				n = start(t, cfg)
				time.Sleep(time.Minute)
				testenv.Must(t, n.node.Load().Archived(t.Context(), "app"))
				n.wantToAccept(want)
			}
			dbtest.CreateTable(t, path)
			k.runOnce(cfg, 1)
			dbtest.Run(t, "cp", "-a", home, image)
			lost := name != "current image"
			if lost {
				k.runOnce(cfg, 2)
			} else {
				boot(false)
				n.stop()
			}
			if name == "replaced file" {
				dbtest.SQLite(t, path, "VACUUM INTO '"+path+".new'")
				testenv.Must(t, os.Rename(path+".new", path))
			} else {
				testenv.Must(t, errors.Join(os.RemoveAll(home), os.Rename(image, home)))
			}
			if name == "image with new commits" { // it reaches the archive's TXID with other content
				dbtest.SQLite(t, path, "INSERT INTO t VALUES(3)")
			}
			boot(lost)
			n.stop()
			boot(lost)
			if got := n.database("app").Warning; lost && strings.Contains(got, "--epoch") == (name == "replaced file") {
				t.Errorf("the warning names the wrong way back: %s", got)
			}
			for _, problem := range n.status().Problems {
				if before, _, ok := strings.Cut(problem.Remedy, "lsnode accept"); ok && !strings.Contains(before, "integrity_check") {
					t.Errorf("the remedy accepts an unchecked file: %s", problem.Remedy)
				}
			}
			client := &api.Client{Address: strings.TrimPrefix(n.url, "http://"), HTTP: n.http, Token: cfg.Token}
			if _, err := client.Accept(t.Context(), "typo", time.Minute); err == nil {
				t.Error("accepted an unknown database")
			}
			for _, want := range []bool{lost, false} {
				if done, err := client.Accept(t.Context(), "", time.Minute); err != nil || slices.Contains(done.Databases, "app") != want {
					t.Errorf("accepted %v: %v", done, err)
				}
			}
			n.wantToAccept(false)
			n.stop()
			boot(false)
		})
	}
}

// A server starts from an older disk. The hold on the abandoned commits outlasts the retention, and also a change of primary.
func TestAbandonedCommitsExpireOnlyAfterAccept(t *testing.T) {
	testenv.Extended(t, "simulates several retention periods")
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		configure := func(name string) Config {
			cfg := k.config()
			cfg.Name = name
			cfg.ArchivePolicy.Retention, cfg.ArchivePolicy.Grace, cfg.ArchivePolicy.Snapshot = 20*time.Second, 5*time.Second, 10*time.Second
			return cfg
		}
		cfg := configure("n1")
		epoch, _ := k.abandonRow(cfg)
		abandoned := restore.Target{Epoch: epoch}

		outlastRetention := func(n *testNode, cfg Config) {
			t.Helper()
			for row := range 4 {
				k.archiveRow(n, cfg, 10+row)
				time.Sleep(cfg.ArchivePolicy.Retention)
			}
			n.wantToAccept(true)
			path, err := k.restored(abandoned)
			testenv.Must(t, err)
			dbtest.WantRows(t, path, "1 2")
		}
		first := start(t, cfg)
		outlastRetention(first, cfg)

		cfg = configure("n2")
		cfg.Peers = []string{first.peer()}
		second := start(t, cfg)
		second.waitFor("a replica", func() bool { return second.state("app") == api.StateStreaming })
		testenv.Must(t, first.node.Load().Switchover(t.Context(), "n2"))
		outlastRetention(second, cfg)

		_, err := second.node.Load().accept("")
		testenv.Must(t, err)
		second.waitFor("the expiry of the accepted epoch", func() bool {
			time.Sleep(time.Second)
			_, err := k.restored(abandoned)
			return err != nil
		})
	})
}

// wantToAccept checks whether the node reports a problem that lsnode accept ends.
func (r *testNode) wantToAccept(want bool) {
	r.t.Helper()
	all := r.status().Problems
	if slices.ContainsFunc(all, func(f api.Finding) bool { return strings.Contains(f.Remedy, "lsnode accept") }) != want {
		r.t.Errorf("problems: %+v; want one to accept: %v", all, want)
	}
}
