package owner_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
)

func TestOnlyANewTermClearsARecordedShutdown(t *testing.T) {
	st, since := store.NewMemory(nil), time.Now()
	for i, step := range []struct {
		epoch        uint64
		stop, stands bool
	}{{1, true, true}, {1, false, true}, {2, false, false}} {
		expect := owner.Expect{Term: owner.Term{Began: 1, Node: "a", Since: since, Stopped: step.stop}}
		members := make([]owner.Member, i) // a change forces a write
		if err := owner.ClaimForEpoch(t.Context(), st, "cluster", 1, step.epoch, members, expect, make([]byte, 32)); err != nil {
			t.Fatal(err)
		}
		if o, err := owner.Read(t.Context(), st); err != nil || o.Term.Stopped != step.stands {
			t.Errorf("step %d: %+v, %v", i, o.Term, err)
		}
	}
}
