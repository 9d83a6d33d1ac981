package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestLeaveListsOnlyReplicasAsReplicas(t *testing.T) {
	left := leaveResultOf(api.Status{LocalFiles: []string{"/t/cache.db"}, Databases: []api.Database{
		{Name: "cache", Path: "/t/cache.db"},
		{Name: "damaged", Path: "/t/damaged.db", State: api.StateRefused, SizeBytes: 8192},
		{Name: "foreign", Path: "/t/foreign.db", State: api.StateRefused},
		{Name: "link.db", State: api.StateRefused},
	}})
	if !slices.Equal(left.Copies, replicaFiles{{"damaged", "/t/damaged.db"}}) ||
		!slices.Equal(left.LocalFiles, []string{"/t/cache.db", "/t/foreign.db", "link.db"}) {
		t.Errorf("got %+v", left)
	}
}

func TestReleaseCommandsQuotePaths(t *testing.T) {
	var out strings.Builder
	replicaFiles{{"x", "/t/x$(date) Ltd.db"}}.printReleaseCommands(&app{err: &out})
	if want := "  lsnode release '/t/x$(date) Ltd.db'\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
