package daemon

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A node's state and history are visible from another node, and its hooks run at promotion and at shutdown.
func TestOverviewHistoryAndHooks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, notes := filepath.Join(dir, "app.db"), filepath.Join(dir, "notes")
	dbtest.CreateTable(t, path)
	note := "echo $LSNODE_EVENT $LSNODE_NODE $LSNODE_ROLE $LSNODE_EPOCH $LSNODE_PRIMARY >> " + notes
	n1 := start(t, Config{
		Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}, Archive: "file://" + filepath.Join(dir, "archive"),
		Hooks: config.Hooks{OnPromote: note, OnDemote: note, OnPrimaryChange: "echo but $LSNODE_EVENT >&2; exit 1"},
	})
	ran := func() string {
		text, _ := os.ReadFile(notes) // the file may not exist yet
		return string(text)
	}
	n1.waitFor("promotion", func() bool { return ran() == "promote n1 primary 1 n1\n" })
	token, err := os.ReadFile(filepath.Join(dir, "n1", "cluster.token"))
	testenv.Must(t, err)
	n2 := start(t, Config{
		Name: "n2", DataDir: filepath.Join(dir, "n2"), Nonvoter: true, Token: strings.TrimSpace(string(token)), Peers: []string{n1.peer()},
		Archive: "file://" + filepath.Join(dir, "archive"),
	})
	app := dbtest.NewApplication(t, path)
	app.Insert(1)

	var o api.Overview
	n2.waitFor("overview", func() bool {
		o = api.Overview{}
		testenv.Must(t, json.Unmarshal([]byte(n2.get("/v1/overview")), &o))
		return len(o.Nodes) == 2 && len(o.Nodes[0].Databases) == 1 && len(o.Nodes[1].Databases) == 1 && o.Nodes[0].Databases[0].State == api.StateStreaming &&
			o.Nodes[0].Databases[0].SizeBytes > 0 && len(o.Nodes[0].Lag.MS) > 1 && o.Nodes[0].Lag.MS[len(o.Nodes[0].Lag.MS)-1] >= 0 &&
			len(o.Restorable) == 1 && !o.Restorable[0].To.IsZero()
	})
	if a, b := o.Nodes[0], o.Nodes[1]; a.Name != "n2" || a.Role != api.RoleFollower || b.Name != "n1" || b.Role != api.RolePrimary ||
		a.Lag.MS[len(a.Lag.MS)-1] < 0 || b.Lag.MS[len(b.Lag.MS)-1] >= 0 || o.Status.Node != "n2" {
		t.Errorf("overview: %+v", o)
	}
	var h api.History
	n2.waitFor("history", func() bool {
		testenv.Must(t, json.Unmarshal([]byte(n2.get("/v1/history")), &h))
		if len(h.Failovers) == 0 {
			return false
		}
		_, wrote := h.Failovers[0].Find("wrote")
		return wrote
	})
	if f := h.Failovers[0]; len(h.Failovers) != 1 || f.Primary != "n1" || f.Cause != "start" || f.OutageMS != 0 {
		t.Errorf("history: %+v", h)
	}
	if page := n2.get("/"); !strings.Contains(page, "<title>lsnode</title>") {
		t.Errorf("no page: %s", page)
	}
	n1.stop()
	if got := ran(); got != "promote n1 primary 1 n1\ndemote n1 follower 1\n" {
		t.Errorf("its operator was told\n%s", got)
	}
}
