package app

import (
	"testing"

	"github.com/lsnode/lsnode/node/child"
)

func TestKeepsFailing(t *testing.T) {
	for name, c := range map[string]struct {
		state              child.State
		epoch, deployEpoch uint64
		want               bool
	}{
		"crash loop":                 {child.State{BackingOff: true, Failures: maxFailures}, 3, 0, true},
		"few failures":               {child.State{BackingOff: true, Failures: maxFailures - 1}, 3, 0, false},
		"running again":              {child.State{Failures: maxFailures}, 3, 0, false},
		"follower":                   {child.State{BackingOff: true, Failures: maxFailures}, 0, 0, false},
		"failed deploy":              {child.State{BackingOff: true, Failures: 99, Trial: true}, 3, 3, false},
		"after a successful deploy":  {child.State{BackingOff: true, Failures: maxFailures}, 3, 3, true},
		"promoted with a bad deploy": {child.State{BackingOff: true, Failures: maxFailures, Trial: true}, 3, 0, true},
	} {
		if got := keepsFailing(c.state, c.epoch, c.deployEpoch); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
