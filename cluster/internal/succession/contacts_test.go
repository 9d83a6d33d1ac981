package succession

import (
	"reflect"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

func TestContacts(t *testing.T) {
	at := func(s int) time.Time { return time.Date(2026, 1, 2, 3, 4, s, 0, time.UTC) }
	c := NewContacts()
	c.Hear("a", at(1))
	c.Hear("a", at(5))
	c.Hear("b", at(9)) // contact with b, which is not the primary, must not affect the results
	was := state.Primary{Node: "a", Epoch: 4}
	for _, tt := range []struct {
		name    string
		say     func()
		was     state.Primary
		want    state.Failover
		stopped time.Time
	}{
		{"nobody before", func() {}, state.Primary{}, state.Failover{Cause: state.CauseStart}, time.Time{}},
		{"itself", func() {}, state.Primary{Node: "self", Epoch: 4}, state.Failover{Cause: state.CauseRestart}, time.Time{}},
		{"nothing was heard", func() {}, was, state.Failover{Cause: state.CauseLost, Contact: at(5), Stopped: at(5)}, at(5)},
		{"an earlier term's end", func() { c.Leave("a", 3, TermEnd{Reason: state.CauseSwitchover}, at(4)) }, was,
			state.Failover{Cause: state.CauseLost, Contact: at(5), Stopped: at(5)}, at(5)},
		{"switchover", func() { c.Leave("a", 4, TermEnd{Reason: state.CauseSwitchover, Held: 2 * time.Second}, at(8)) }, was,
			state.Failover{Cause: state.CauseSwitchover, Contact: at(5), Stopped: at(6), Fenced: at(8)}, at(6)},
		{"the guard says so as well", func() { c.Leave("a", 4, TermEnd{Reason: state.CauseGuard}, at(9)) }, was,
			state.Failover{Cause: state.CauseSwitchover, Contact: at(5), Stopped: at(6), Fenced: at(8)}, at(6)},
		{"the guard", func() { c.Leave("a", 5, TermEnd{Reason: state.CauseGuard}, at(9)) }, state.Primary{Node: "a", Epoch: 5},
			state.Failover{Cause: state.CauseGuard, Contact: at(5), Stopped: at(5), Fenced: at(9)}, at(5)},
		{"never heard of", func() {}, state.Primary{Node: "x", Epoch: 4}, state.Failover{Cause: state.CauseLost}, time.Time{}},
	} {
		tt.say()
		if got, stopped := c.Before(tt.was, "self"); !reflect.DeepEqual(got, tt.want) || stopped != tt.stopped {
			t.Errorf("%s: %+v, %v\nwant %+v, %v", tt.name, got, stopped, tt.want, tt.stopped)
		}
	}
}

// In a switchover, the old primary sends a notice that names its successor. The Chosen method must return true
// only if all its arguments match that notice: the old primary's ID, its epoch, and the successor.
func TestChosen(t *testing.T) {
	c := NewContacts()
	c.Leave("a", 4, TermEnd{Reason: state.CauseSwitchover, Heir: "b"}, time.Now())
	for _, tt := range []struct {
		was  state.Primary
		node string
		want bool
	}{
		{state.Primary{Node: "a", Epoch: 4}, "b", true},
		{state.Primary{Node: "a", Epoch: 4}, "c", false},
		{state.Primary{Node: "a", Epoch: 5}, "b", false},
		{state.Primary{Node: "x", Epoch: 4}, "b", false},
		{state.Primary{}, "", false},
	} {
		if got := c.Chosen(tt.was, tt.node); got != tt.want {
			t.Errorf("after %+v %q is chosen: %v", tt.was, tt.node, got)
		}
	}
}
