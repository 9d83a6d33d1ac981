package replication

import (
	"testing"
	"testing/synctest"
	"time"
)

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
