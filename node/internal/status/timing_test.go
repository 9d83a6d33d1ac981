package status

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
)

func TestTiming(t *testing.T) {
	at, auto := time.Unix(1e9, 0), member.TimingAuto()
	raised := []state.TimingChange{{Seq: 1, Level: lease.LevelMedium, Reason: "n1 stalled", At: at}}
	pinned := []state.TimingChange{{Seq: 1, Level: lease.LevelWAN, Fixed: true, Reason: "n2 has wan", At: at}}
	for name, c := range map[string]struct {
		current member.Timing
		changes []state.TimingChange
		want    api.Timing
	}{
		"never changed": {auto.At(lease.LevelMedium), nil, api.Timing{Level: "medium", LeaseMS: 2000}},
		"raised": {auto.At(lease.LevelMedium), raised,
			api.Timing{Level: "medium", LeaseMS: 2000, Since: at, Reason: "n1 stalled"}},
		"fixed by another node": {auto.At(lease.LevelWAN), pinned,
			api.Timing{Level: "wan", LeaseMS: 4000, Fixed: true, Since: at, Reason: "n2 has wan"}},
		"adopted from renewals": {auto.At(lease.LevelWAN), nil,
			api.Timing{Level: "wan", LeaseMS: 4000, Reason: "adopted from the primary's lease"}},
		"an explicit setting ignores the cluster's level": {member.TimingLAN(), raised,
			api.Timing{Level: "lan", LeaseMS: 600, Fixed: true, Reason: "set by --timing on this node"}},
	} {
		if got := *Timing(c.current, &state.State{TimingChanges: c.changes}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// The cluster can switch between timing levels, the presets for its lease duration and Raft timeouts. Each
// switch produces one event, even if several happen before the node next checks the cluster's state.
func TestTimingEvents(t *testing.T) {
	was, now := baseView(), baseView()
	now.timing = []state.TimingChange{
		{Seq: 1, Level: lease.LevelMedium, Cause: state.TimingSlow},
		{Seq: 2, Level: lease.LevelWAN, Was: lease.LevelMedium, Cause: state.TimingStall, Reason: "n1 stalled", Epoch: 3},
		{Seq: 3, Level: lease.LevelMedium, Was: lease.LevelWAN, Cause: state.TimingQuiet, Epoch: 3},
	}
	was.timing = now.timing[:1]
	want := []events.Event{
		{Type: events.Timing, Change: "stall", State: "wan", Was: "medium", Reason: "n1 stalled", Epoch: 3},
		{Type: events.Timing, Change: "quiet", State: "medium", Was: "wan", Epoch: 3},
	}
	if got := now.since(&was); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := now.since(&now); len(got) != 0 {
		t.Errorf("an unchanged view reports %+v", got)
	}
}
