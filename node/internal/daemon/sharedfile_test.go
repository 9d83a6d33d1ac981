package daemon

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSecondNodeRefusesFileInUse(t *testing.T) {
	t.Parallel()
	const refusal = "another lsnode on this machine"
	dir := t.TempDir()
	app, uncreated := filepath.Join(dir, "app.db"), filepath.Join(dir, "later.db")
	dbtest.CreateTable(t, app)
	n1 := start(t, Config{Name: "n1", DataDir: t.TempDir(), Embedded: true, Databases: []Database{{Path: app}, {Path: uncreated}}})
	n1.waitFor("the database is served", func() bool { return n1.state("app").Served() })
	token, err := os.ReadFile(filepath.Join(n1.node.Load().cfg.DataDir, "cluster.token"))
	testenv.Must(t, err)
	cfg := Config{Name: "n2", DataDir: t.TempDir(), Embedded: true, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0",
		Token: strings.TrimSpace(string(token)), Peers: []string{n1.peer()}}
	ctx, cancel := context.WithTimeout(t.Context(), dbtest.Soon)
	defer cancel()
	for _, path := range []string{app, uncreated} {
		cfg.Databases = []Database{{Path: path}}
		if err := Run(ctx, cfg); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Fatalf("joining with %s: %v", path, err)
		}
	}

	cfg.Databases, cfg.DataDir, cfg.DBDir, cfg.Replace = nil, t.TempDir(), dir, true
	n2 := start(t, cfg)
	n2.waitFor("the refusal of a discovered file", func() bool { return strings.Contains(n2.database("app").Error, refusal) })
	n2.stop()
	if fenced, err := n1.node.Load().databases.Known("app").HasFenceMark(); fenced || err != nil {
		t.Errorf("the primary's file is fenced: %v, %v", fenced, err)
	}
}
