package onecopy

import (
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/walstream"
)

func TestStartOfATermCountsOnlyOnACurrentQuorum(t *testing.T) {
	start := walstream.Position{Epoch: 1, TXID: 10}
	for name, c := range map[string]struct {
		standby       walstream.Position
		deposed, want bool
	}{
		"the standby is at the start":        {standby: start, want: true},
		"the standby follows this term":      {standby: walstream.Position{Epoch: 2, TXID: 11}, want: true},
		"the standby is behind":              {standby: walstream.Position{Epoch: 1, TXID: 9}},
		"the standby has diverged":           {standby: walstream.Position{Epoch: 1, TXID: 11}},
		"another node may be primary by now": {standby: start, deposed: true},
	} {
		term := cluster.PrimaryTerm{Epoch: 2, Voters: func() ([]string, bool) { return []string{"primary", "standby", "witness"}, !c.deposed }}
		if got := startOnQuorum(term, "primary", map[string]positions{"standby": {"app": c.standby}}, "app", start); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
