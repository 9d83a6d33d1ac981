package app

import (
	"cmp"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

func TestDeployCountsAsThePrimarysFromAPromotionDuringIt(t *testing.T) {
	var d primaryDeploy
	expect := func(when string, epoch, wantEpoch, wantState uint64) {
		t.Helper()
		gotEpoch, deployed := d.observe(epoch, func() *state.State { return &state.State{Epoch: epoch} })
		if gotState := cmp.Or(deployed, &state.State{}); gotEpoch != wantEpoch || gotState.Epoch != wantState {
			t.Errorf("%s: epoch %d and the state of epoch %d, want %d and %d", when, gotEpoch, gotState.Epoch, wantEpoch, wantState)
		}
	}
	expect("without a deploy", 1, 0, 0)
	end := d.begin(0)
	expect("on a follower", 0, 0, 0)
	expect("after a promotion", 3, 0, 3)
	expect("after a demotion", 0, 0, 3)
	end()
	expect("after a later promotion", 5, 0, 3)
	d.begin(0)()
	expect("after a follower's deploy", 7, 0, 3)
	d.begin(9)
	expect("on the primary", 9, 9, 9)
}

func TestRestartEndsItsDeployAndAllowsAnotherRoleRequest(t *testing.T) {
	f := newRestartFixture(t)
	if !f.NoteRoleRequest() || f.NoteRoleRequest() {
		t.Error("want exactly one request for the role per deploy")
	}
	if result := f.restart(time.Minute, never); result.Error != "" || !f.NoteRoleRequest() {
		t.Errorf("the next deploy may not request the role: %+v", result)
	}
	if _, deployed := f.primaryDeploy.observe(2, func() *state.State { return new(state.State) }); deployed != nil {
		t.Error("a promotion after the deploy counts as part of it")
	}
}
