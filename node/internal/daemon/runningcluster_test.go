package daemon

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A node that starts with the archive and token of a running cluster does not bootstrap a second cluster. It
// fails with an error that names the address to join; with Config.OrJoin it joins instead. Once the cluster has
// stopped, a bootstrap succeeds, and the previous cluster can no longer write to the archive.
func TestRunningClusterIsNotBootstrappedAgain(t *testing.T) {
	virtualtest.Run(t, testRunningClusterIsNotBootstrappedAgain)
}

func testRunningClusterIsNotBootstrappedAgain(t *testing.T) {
	k := newTestArchive(t)
	first := k.config()
	dbtest.CreateTable(t, first.Databases[0].Path)
	dbtest.SQLite(t, first.Databases[0].Path, "INSERT INTO t VALUES(1)")
	r := start(t, first)
	r.waitFor("its address in the archive", func() bool {
		o, err := owner.Read(t.Context(), k.store)
		return err == nil && len(o.Members) == 1 && o.Members[0].Address == r.peer()
	})
	r.waitFor("an archived database", func() bool {
		return r.metric(`lsnode_archive_segments_total{database="app"}`)+r.metric(`lsnode_archive_snapshots_total{database="app"}`) > 0
	})
	second := k.config()
	second.Name = "n2"
	var living *archiving.ClusterAliveError
	if err := tryBootstrap(t, second); !errors.As(err, &living) || !strings.Contains(err.Error(), "--peers "+r.peer()) {
		t.Fatalf("a second one begins: %v", err)
	}
	second.OrJoin, second.DataDir = true, t.TempDir()
	other := start(t, second)
	other.waitFor("a copy", func() bool { return other.metric(`lsnode_database_state{database="app",state="streaming"}`) == 1 })
	dbtest.WantRows(t, second.Databases[0].Path, "1")
	other.stop()
	r.stop()
	third := k.config()
	third.Name = "n3"
	k.wantPrimary(third, "app", third.Databases[0].Path, "1")
	token, err := secure.LoadToken(filepath.Join(first.DataDir, secure.TokenFile))
	testenv.Must(t, err)
	if err := owner.ClaimForEpoch(t.Context(), k.store, living.Cluster, 2, 2, nil, owner.Expect{}, token.ArchiveKey()); !errors.Is(err, owner.ErrOutlived) {
		t.Errorf("the former life goes on: %v", err)
	}
}

// A user who supplies a cluster token may mean to join an existing cluster. A node looks for that cluster
// through its peers or its archive. If it has neither, it must log a warning when it bootstraps a new cluster.
// There is no warning if the node generated the token itself.
func TestUncheckedBootstrapIsLogged(t *testing.T) { virtualtest.Run(t, testUncheckedBootstrapIsLogged) }

func testUncheckedBootstrapIsLogged(t *testing.T) {
	for _, token := range []string{"", secure.NewToken().Reveal()} {
		log := new(logBuffer)
		n := startWith(t, Config{Name: "n1", DataDir: t.TempDir(), DBDir: t.TempDir(), Token: token, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0",
			Logger: slog.New(slog.NewTextHandler(log, nil))})
		n.waitFor("a term as primary", func() bool { return strings.Contains(n.get("/v1/status"), `"role":"primary"`) })
		if told := strings.Contains(log.String(), "cannot check whether a cluster with that token"); told != (token != "") {
			t.Errorf("with a token %v: told %v\n%s", token != "", told, log)
		}
	}
}
