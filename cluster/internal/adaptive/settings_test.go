package adaptive

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

func TestDecide(t *testing.T) {
	var (
		auto   = setting{Auto: true, Lease: lease.LevelLAN.Timing().Lease}
		lan    = setting{Lease: lease.LevelLAN.Timing().Lease}
		wan    = setting{Lease: lease.LevelWAN.Timing().Lease}
		raised = []state.TimingChange{{Level: lease.LevelMedium}}
		fixed  = []state.TimingChange{{Level: lease.LevelWAN, Fixed: true}}
	)
	type settings = map[string]setting
	for name, c := range map[string]struct {
		changes  []state.TimingChange
		settings settings // by node ID; node "c" is a read replica
		want     string
		err      error
	}{
		"all auto":            {nil, settings{"a": auto, "b": auto, "c": auto}, "wan stall false", nil},
		"absent read replica": {nil, settings{"a": auto, "b": auto}, "wan stall false", nil},
		"absent voter":        {nil, settings{"a": auto, "c": auto}, "wan stall false", nil},
		"absent read replica after a fixed level": {fixed, settings{"a": auto, "b": auto}, "wan setting false", nil},
		"absent after a change":                   {raised, settings{"a": auto, "b": auto}, "wan stall false", nil},
		"all explicit":                            {nil, settings{"a": wan, "b": lan, "c": wan}, "", nil},
		"auto adopts explicit":                    {nil, settings{"a": wan, "b": auto, "c": auto}, "wan setting true", nil},
		"shortest explicit":                       {raised, settings{"a": wan, "b": lan, "c": auto}, "lan setting true", nil},
		"explicit read replica":                   {nil, settings{"a": auto, "b": auto, "c": lan}, "wan stall false", nil},
		"stays fixed":                             {fixed, settings{"a": wan, "b": auto, "c": auto}, "", nil},
		"explicit may be absent":                  {fixed, settings{"b": auto, "c": auto}, "", member.ErrUnreachable},
		"last explicit is auto":                   {fixed, settings{"a": auto, "b": auto, "c": auto}, "wan setting false", nil},
	} {
		s := &state.State{TimingChanges: c.changes, Nodes: map[string]state.Node{
			"a": {ID: "a", Name: "a"}, "b": {ID: "b", Name: "b"}, "c": {ID: "c", Name: "c", Nonvoter: true}}}
		change, err := decide(s, c.settings, &state.TimingChange{Level: lease.LevelWAN, Cause: state.TimingStall})
		got := ""
		if change != nil {
			got = fmt.Sprintf("%v %v %v", change.Level, change.Cause, change.Fixed)
		}
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %q, %v; want %q, %v", name, got, err, c.want, c.err)
		}
	}
}

func TestRestartedQuorumIsNoStall(t *testing.T) {
	voters := []string{"a", "b", "c"}
	settings := map[string]setting{"a": {Uptime: time.Hour}, "b": {Uptime: time.Second}} // c is down
	if quorumSurvived(voters, settings, time.Minute) {
		t.Error("the loss of a quorum counts as a stall")
	}
	settings["c"] = setting{Uptime: time.Hour}
	if !quorumSurvived(voters, settings, time.Minute) {
		t.Error("one restarted voter hides a stall")
	}
}

func TestRecordedLANRisesToFloor(t *testing.T) {
	for _, fixed := range []bool{false, true} {
		s := &state.State{TimingChanges: []state.TimingChange{{Level: lease.LevelLAN, Fixed: fixed}},
			Nodes: map[string]state.Node{"a": {ID: "a"}}}
		change, err := decide(s, map[string]setting{"a": {Auto: true}}, nil)
		if err != nil || change == nil || change.Level != lease.LevelMedium || change.Fixed {
			t.Errorf("fixed %v: got %+v, %v; want a change to medium", fixed, change, err)
		}
	}
}
