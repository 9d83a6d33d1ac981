package daemon

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A database that is unregistered and registered again keeps its history, so that existing replicas remain
// valid. The history must also survive a change of epoch, which the test causes by restarting the node after
// each step.
func TestRegisteredAgainContinuesLine(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	term := func(do func(n *Node)) {
		r, err := Start(ctx, Config{
			Name: "n1", DataDir: filepath.Join(dir, "n1"), Listen: freeAddress(t), HTTP: "127.0.0.1:0",
			Databases: []Database{{Path: path}}, Guard: []string{}, AuditInterval: -1, Logger: slog.New(slog.DiscardHandler),
		})
		testenv.Must(t, err)
		defer func() { testenv.Must(t, r.Stop()) }()
		for role := api.Role(""); role != api.RolePrimary; {
			select {
			case change := <-r.Changes():
				role = change.Role
			case <-ctx.Done():
				t.Fatal("the node has not become primary")
			}
		}
		do(r.node.Load())
	}
	var first walstream.Position
	term(func(n *Node) {
		_, err := n.Sync(ctx, "app")
		testenv.Must(t, err)
		first = n.shared.TXLog.Last("app")
		testenv.Must(t, n.registrar.Unregister(ctx, "app"))
	})
	term(func(n *Node) { testenv.Must(t, n.registrar.Register(ctx, "app", path)) })
	term(func(n *Node) {
		if line := n.cluster.State().Timeline(); first.IsZero() || !line.Contains("app", first) {
			t.Errorf("%s is not on the line %+v", first, line)
		}
	})
}
