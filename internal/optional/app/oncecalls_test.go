package app

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/internal/optional/app/rollout"
)

func TestPrimaryCallsApplyOnlyToTheNewProcessDuringItsRestart(t *testing.T) {
	f := newRestartFixture(t)
	want := func(when string, calls ...once.Call) {
		if got := f.PrimaryCalls(); !slices.Equal(got, calls) {
			t.Errorf("%s, PrimaryCalls() = %v, want %v", when, got, calls)
		}
	}
	primary := once.Call{ID: "a"}
	f.onDrain = func() { want("for the previous process") }
	f.Restart(rollout.Restart{Timeout: time.Minute, PrimaryCalls: []once.Call{primary}}, func() error {
		if s, _ := f.child.State(); s.Applied == 0 {
			return nil
		}
		want("for the new process", primary)
		return errors.New("given up")
	})
	want("after the restart")
}
