package daemon

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A node that listens on port 0 reports the actual HTTP port in its status. The archive's manifest records
// both the node's name and its ID.
func TestAnyPort(t *testing.T) { virtualtest.Run(t, testAnyPort) }

func testAnyPort(t *testing.T) {
	data, archive := t.TempDir(), t.TempDir()
	path := filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, path)
	r := start(t, Config{Name: "n1", DataDir: data, Archive: "file://" + archive, Databases: []Database{{Name: "app", Path: path}}})
	var st api.Status
	r.waitFor("the port", func() bool {
		testenv.Must(t, json.Unmarshal([]byte(r.get("/v1/status")), &st))
		return len(st.Nodes) == 1
	})
	if got := "http://" + st.Nodes[0].HTTP; got != r.url || strings.HasSuffix(got, ":0") {
		t.Errorf("it says that it is at %s, and is at %s", got, r.url)
	}
	s, err := dir.New(archive, nil)
	testenv.Must(t, err)
	r.waitFor("the archive's manifest", func() bool {
		l, err := restore.NewSource(s, "app").List(t.Context())
		if err != nil {
			return false
		}
		if got := l.Epochs[0]; got.NodeName != "n1" || got.Node != st.ID {
			t.Errorf("the archive says node %s, called %q", got.Node, got.NodeName)
		}
		return true
	})
}
