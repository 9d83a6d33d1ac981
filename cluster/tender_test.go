package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

func TestTenderPlans(t *testing.T) {
	began := time.Unix(1000, 0)
	s := &state.State{Nodes: map[string]state.Node{
		"r": {ID: "r", Nonvoter: true}, "dead": {ID: "dead", Ephemeral: true}, "slow": {ID: "slow", Ephemeral: true},
	}}
	silence := func(id string) time.Duration { return map[string]time.Duration{"r": time.Hour, "dead": time.Hour}[id] }
	tender := newTender(ephemeralExpiry)
	check := func(what string, at time.Duration, wantExpired, wantSkipped string) {
		t.Helper()
		ids := func(nodes []state.Node) (all string) {
			for _, n := range nodes {
				all += n.ID
			}
			return all
		}
		expired, skipped := tender.plan(s, began.Add(at), silence, func(id string) bool { return id == "slow" })
		if ids(expired) != wantExpired || ids(skipped) != wantSkipped {
			t.Errorf("%s: expired %q and skipped %q", what, ids(expired), ids(skipped))
		}
	}
	check("a new primary does not count earlier silence", 0, "", "")

	s.Tokens = &state.Tokens{Serial: 1, Rotation: &state.Rotation{}}
	check("a rotation skips a dead replica immediately", time.Minute, "", "dead")
	check("and a slow one after the grace period", time.Minute+rotationGrace, "", "deadslow")
	s.Tokens = &state.Tokens{Serial: 2, Rotation: &state.Rotation{}}
	check("the next phase does not wait again", 2*time.Minute, "", "deadslow")
	s.Tokens = &state.Tokens{Serial: 3}
	check("just before five minutes", 5*time.Minute-time.Second, "", "")
	check("after five minutes", 5*time.Minute, "dead", "")

	s.Nodes["dead"] = state.Node{ID: "dead", Ephemeral: true, Joined: began}
	check("a replica that has joined again starts afresh", 6*time.Minute, "", "")
	s.Tokens = &state.Tokens{Serial: 4, Rotation: &state.Rotation{}}
	check("so does the next rotation", 6*time.Minute+time.Second, "", "")
}
