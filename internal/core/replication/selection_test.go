package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/state"
)

func TestDeltasOnAnExternalServer(t *testing.T) {
	levels := map[string]feature.Level{"a": feature.Current, "b": feature.Current, "old": feature.Timing}
	voter, replica, witness := state.Node{}, state.Node{Nonvoter: true}, state.Node{Witness: true}
	for _, tt := range []struct {
		name  string
		nodes map[string]state.Node
		want  bool
	}{
		{"no read replica", map[string]state.Node{"a": voter, "b": voter}, false},
		{"a read replica", map[string]state.Node{"a": voter, "b": replica}, true},
		{"an old voter", map[string]state.Node{"a": voter, "b": replica, "old": voter}, false},
		{"an old read replica", map[string]state.Node{"a": voter, "b": replica, "old": replica}, false},
		{"an unknown version", map[string]state.Node{"a": voter, "b": replica, "unknown": replica}, false},
		{"an old witness, which does not subscribe", map[string]state.Node{"a": voter, "b": replica, "old": witness}, true},
	} {
		if got := deltasUsable(tt.nodes, func(id string) feature.Level { return levels[id] }); got != tt.want {
			t.Errorf("%s: got %t", tt.name, got)
		}
	}
}

func TestDeltasAreRetainedWhileAnEphemeralReplicaRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var member bool
		retains := lingering(func() bool { return member })
		for _, step := range []struct {
			name         string
			after        time.Duration
			member, want bool
		}{
			{"no replica yet", 0, false, false},
			{"joined", time.Hour, true, true},
			{"restarting", time.Minute, false, true},
			{"returned", time.Minute, true, true},
			{"restarting again", deltaLinger - time.Second, false, true},
			{"gone", time.Second, false, false},
		} {
			time.Sleep(step.after)
			if member = step.member; retains() != step.want {
				t.Errorf("%s: retains deltas = %t, want %t", step.name, !step.want, step.want)
			}
		}
	})
}
