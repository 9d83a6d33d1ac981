package verify

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
)

// Concurrent verifications of one database get separate scans for damaged pages. Polling again returns the same
// scan instead of starting another.
func TestConcurrentDeepChecks(t *testing.T) {
	v := New(new(role.Roles), nil, Node{})
	defer v.Close()
	d := &database.Database{Database: &dbfile.Database{Name: "app", Progress: dbfile.NewProgress(), Shared: &dbfile.Shared{}}}
	start := func(run string) *deepCheck { return v.startDeepCheck(d, verifyRequest{Run: run}) }
	a, b := start("a"), start("b")
	if a == b || start("a") != a || start("b") != b {
		t.Error("a poll did not find the scan of its verification")
	}
}

func TestEphemeralReplicasWithoutResultAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := []state.Node{{ID: "down", Name: "down"}, {ID: "n1", Name: "n1"}}
		for _, id := range []string{"damaged", "dead", "equal", "hanging", "malformed"} {
			members = append(members, state.Node{ID: id, Name: id, Ephemeral: true})
		}
		nodes, skipped := verifyMembers(t.Context(), members, func(id string) bool { return id != "dead" },
			func(ctx context.Context, id string) (api.VerifiedNode, bool) {
				switch id {
				case "down":
					return api.VerifiedNode{Error: "unreachable"}, true
				case "damaged":
					return api.VerifiedNode{Damaged: 1, Error: "cannot repair"}, true
				case "malformed":
					return api.VerifiedNode{Structure: &api.Structure{State: api.StructureMalformed}, Error: "malformed"}, true
				}
				select {
				case <-time.After(map[string]time.Duration{"n1": time.Minute, "equal": 90 * time.Second, "hanging": time.Hour}[id]):
					return api.VerifiedNode{Equal: true}, true
				case <-ctx.Done():
					return api.VerifiedNode{Error: "late"}, true
				}
			})
		var names []string
		for _, n := range nodes {
			names = append(names, n.Node)
		}
		if !slices.Equal(names, []string{"damaged", "down", "equal", "malformed", "n1"}) || !slices.Equal(skipped, []string{"dead", "hanging"}) {
			t.Errorf("verified %v and skipped %v", names, skipped)
		}
	})
}
