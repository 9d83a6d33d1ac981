package app

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

func TestOnlyASilentFormerPrimaryCountsAsLost(t *testing.T) {
	at := time.Now()
	for _, c := range []struct {
		cause state.Cause
		node  string
		after time.Duration
		want  bool
	}{
		{state.CauseLost, "n1", time.Second, true},
		{state.CauseLost, "n1", time.Minute, false},
		{state.CauseLost, "n3", time.Second, false},
		{state.CauseSwitchover, "n1", time.Second, false}, // it may still complete a write
	} {
		if got := justLost([]state.Failover{{Was: "n1", Cause: c.cause, Promoted: at}}, c.node, at.Add(c.after)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
