package app

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/node/api"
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

func TestHandoverCooldown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cooldown
		for _, step := range []struct {
			name   string
			after  time.Duration
			result error
			tried  bool
		}{
			{"first attempt", 0, errors.New("no candidate"), true},
			{"after a failed attempt", 0, nil, true},
			{"after a handover", 0, nil, false},
			{"just before the cooldown ends", stepDownCooldown - time.Second, nil, false},
			{"when it ends", time.Second, nil, true},
			{"after the second handover", time.Second, nil, false},
		} {
			time.Sleep(step.after)
			tried := false
			err := c.try(Candidate{Application: api.Application{State: api.ApplicationRunning}}, func() error { tried = true; return step.result })
			if tried != step.tried || (err == nil) != (tried && step.result == nil) {
				t.Errorf("%s: tried %t, %v", step.name, tried, err)
			}
		}
	})
}
