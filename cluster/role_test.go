package cluster

import (
	"log/slog"
	"reflect"
	"testing"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// TestNoTermByOldHistory checks that a restarted node follows no primary until it has replayed its Raft log.
// With only part of the cluster's history, the node could mistake its newest commits for diverged ones.
func TestNoTermByOldHistory(t *testing.T) {
	id, err := identity.Load(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{Member: member.New(member.Config{Logger: slog.New(slog.DiscardHandler)}, id.Node(), "")}
	apply := func(commands ...state.Command) {
		t.Helper()
		for _, command := range commands {
			data, err := command.Encode()
			if err != nil {
				t.Fatal(err)
			}
			if a := c.Machine.Apply(1, data).(member.Result); a.Err != nil {
				t.Fatal(a.Err)
			}
		}
	}
	term := func(epoch uint64, node string) []state.Command {
		return []state.Command{{Candidacy: &state.Candidacy{Node: node}}, {Promote: &state.Promote{Epoch: epoch, Node: node}}}
	}
	none := func(when string) {
		t.Helper()
		if got := c.followerTerm(); !reflect.DeepEqual(got, FollowerTerm{}) {
			t.Errorf("%s: %+v", when, got)
		}
	}
	apply(state.Command{PutNode: &state.Node{ID: "a", Name: "a", Address: "a:1"}}, state.Command{PutNode: &state.Node{ID: id.Node(), Name: "self", Address: "b:1"}})
	apply(term(1, "a")...)
	none("before anyone was asked")
	c.Confirm(member.Progress{Epoch: 3, Primary: 2})
	none("at epoch 1 of 3")
	apply(term(2, "a")...)
	none("at epoch 2 of 3")
	apply(state.Command{Candidacy: &state.Candidacy{Node: "a"}})
	want := FollowerTerm{Epoch: 2, Primary: "a", Timeline: c.State().Timeline()}
	if got := c.followerTerm(); !reflect.DeepEqual(got, want) || got.Timeline.Newest() != 2 {
		t.Errorf("got %+v, want %+v", got, want)
	}
	apply(term(4, id.Node())...)
	want = FollowerTerm{Epoch: 4, Timeline: c.State().Timeline()}
	if got := c.followerTerm(); !reflect.DeepEqual(got, want) {
		t.Errorf("after its own term: got %+v, want %+v", got, want)
	}
}
