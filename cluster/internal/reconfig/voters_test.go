package reconfig

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestChangeNeedsTheTermAndTheLease(t *testing.T) {
	for name, c := range map[string]struct {
		voters string
		lose   func(*fixture)
	}{
		"the term has ended":    {"a", func(f *fixture) { f.endTerm() }},
		"the lease has expired": {"ab", func(f *fixture) { f.set("b", silent) }},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			f := newFixture(t, c.voters, "")
			c.lose(f)
			f.wantError(f.voters.Change(f.ctx, func(context.Context, uint64) error {
				t.Error("the change was made")
				return nil
			}), member.ErrNoPrimary)
		})
	}
}

func TestEndOfTermCancelsAChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "")
		f.wantError(f.voters.Change(f.within(time.Minute), func(ctx context.Context, _ uint64) error {
			f.endTerm()
			<-ctx.Done()
			return ctx.Err()
		}), context.Canceled)
	})
}

// The checks of a change apply only to the configuration that they have seen.
func TestChangeOfAnOutdatedConfigurationFails(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "bc")
		f.onCheck = func() { testenv.Must(f.t, f.primary.Raft.Remove(f.ctx, "c", 0)) }
		if err := f.voters.AddVoter(f.ctx, f.member("b")); err == nil {
			t.Error("the change succeeded")
		}
		f.wantVoters("a")
	})
}

// A sole voter leaves its databases writable, so it must not step down while a second voter is being added.
func TestSettleExcludesChanges(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "b")
		resume := f.voters.Settle()
		added := make(chan error)
		go func() { added <- f.voters.AddVoter(f.ctx, f.member("b")) }()
		time.Sleep(time.Second)
		during := f.voterList()
		resume()
		if testenv.Must(f.t, <-added); during != "a" {
			t.Errorf("the voters became %s before the changes were resumed", during)
		}
	})
}

func TestLeaseEndsWithTheRaftTerm(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "ab", "")
		testenv.Must(f.t, f.primary.Raft.TransferTo(f.ctx, "b"))
		if _, ok := f.voters.Counting(); ok || f.keeper.Lease().Valid() {
			t.Errorf("under another leader, the quorum counts: %t; the lease is valid: %t", ok, f.keeper.Lease().Valid())
		}
	})
}

func TestEveryQuorumNeedsACurrentVoter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "w")
		f.progress["x"], f.progress["y"] = lagging, lagging
		for voters, safe := range map[string]bool{
			"a": true, "x": false, "a b": true, "a x": false, "a b x": true, "a x y": false, "a b x y": false,
			"a b w": true, "a x w": false, "a b x w": true, "a x y w": false,
			"a b archive-1": true, "a x archive-1": false,
		} {
			ids := strings.Fields(strings.ReplaceAll(voters, "archive-1", testVoterID))
			if err := f.voters.MajorityOf(ids); (err == nil) != safe || !safe && !errors.Is(err, member.ErrNotCaughtUp) {
				t.Errorf("voters %s, of which x and y lag: %v", voters, err)
			}
		}
	})
}

func TestAwaitCaughtUpNeverSucceedsWithoutItsCheck(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "")
		for _, failure := range []error{member.ErrNotCaughtUp, member.ErrUnreachable, member.ErrInvalid} {
			f.wantError(f.voters.AwaitCaughtUp(f.ctx, func() error { return failure }), failure)
		}
		f.endTerm()
		f.wantError(f.voters.AwaitCaughtUp(f.ctx, func() error { return member.ErrNotCaughtUp }), member.ErrNoPrimary)
	})
}

func TestOnlyACurrentMemberBecomesAVoter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "bc")
		for _, p := range []progress{lagging, silent} {
			f.set("b", p)
			f.wantError(f.voters.AddVoter(f.ctx, f.member("b")), member.ErrNotCaughtUp)
		}
		testenv.Must(f.t, f.voters.Remove(f.ctx, "c"))
		f.wantError(f.voters.AddVoter(f.ctx, f.member("c")), member.ErrUnknownNode)
		f.wantVoters("a")

		f.set("b", busy)
		testenv.Must(f.t, f.voters.AddVoter(f.ctx, f.member("b")))
		if f.releasedAt != "ab" {
			t.Errorf("acknowledgements stopped waiting for b while the voters were %q", f.releasedAt)
		}
	})
}

// A witness and a lagging host would be a quorum without the acknowledged commits.
func TestWitnessVotesOnlyWithCurrentHosts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "ab", "w")
		f.set("b", lagging)
		f.wantError(f.voters.AddVoter(f.ctx, f.member("w")), member.ErrNotCaughtUp)
		f.wantVoters("ab")
		f.set("b", busy)
		testenv.Must(f.t, f.voters.AddVoter(f.ctx, f.member("w")))
		f.wantVoters("abw")
	})
}

func TestRemovalWaitsForTheRemainingVoters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "abc", "")
		f.set("b", lagging)
		f.wantError(f.voters.Remove(f.ctx, "c"), member.ErrNotCaughtUp)
		f.wantError(f.voters.Dismiss(f.ctx, "c"), member.ErrNotCaughtUp)
		f.wantError(f.voters.demote(f.ctx, "c", "test"), member.ErrNotCaughtUp)
		if f.wantVoters("abc"); len(f.primary.State().Nodes) != 3 {
			t.Error("a rejected removal has deleted the member")
		}

		f.set("b", busy)
		testenv.Must(f.t, f.voters.Remove(f.ctx, "c"))
		if _, listed := f.primary.State().Nodes["c"]; listed || f.releasedAt != "ab" {
			t.Errorf("c is listed: %t; acknowledgements stopped waiting while the voters were %q", listed, f.releasedAt)
		}
	})
}

func TestSwitchoverTargetIsNotDemoted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "ab", "")
		stay := f.voters.Leave()
		testenv.Must(f.t, f.voters.adjust(f.ctx))
		if err := f.voters.demote(f.ctx, "b", "decided before the switchover"); err == nil {
			t.Error("the demotion succeeded")
		}
		f.wantVoters("ab")
		stay()
		testenv.Must(f.t, f.voters.adjust(f.ctx))
		f.wantVoters("a")
	})
}

func TestAdjustChoosesTheVoters(t *testing.T) {
	for name, c := range map[string]struct{ voters, nonvoters, lagging, want string }{
		"a second host alone stays a non-voter": {"a", "br", "", "a"},
		"a lagging third host does not count":   {"a", "bc", "c", "a"},
		"two hosts join together":               {"a", "bc", "", "abc"},
		"a witness joins two hosts":             {"a", "bw", "", "abw"},
		"a third host replaces the witness":     {"abw", "c", "", "abc"},
		"a read replica loses its vote":         {"abr", "", "", "ab"},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			f := newFixture(t, c.voters, c.nonvoters)
			f.set(c.lagging, lagging)
			testenv.Must(f.t, f.voters.adjust(f.ctx))
			f.wantVoters(c.want)
		})
	}
}

func TestInterruptedRemovalsAreFinished(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "ab", "cde")
		testenv.Must(f.t, f.primary.Raft.Remove(f.ctx, "c", 0))
		f.apply(state.Command{RemoveNode: &state.RemoveNode{ID: "d"}})
		f.apply(state.Command{RemoveNode: &state.RemoveNode{ID: "b"}})
		f.voters.FinishRemovals(f.ctx)
		testenv.Must(f.t, f.voters.RemoveOrphans(f.ctx))
		var listed, configured string
		for _, n := range f.primary.State().Members() {
			listed += n.ID
		}
		for _, m := range f.primary.Raft.Configuration() {
			configured += m.ID
		}
		// Voter b remains in Raft, because only Remove checks that the other voters have its commits.
		if listed != "ae" || configured != "abe" {
			t.Errorf("the state lists %s and Raft has %s, want ae and abe", listed, configured)
		}
	})
}

func TestAcknowledgementsWaitOnlyBrieflyForAMember(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "")
		f.progress["b"] = busy
		defer f.voters.Expect([]string{"b"})()
		if !f.CaughtUp("b") {
			t.Error("acknowledgements do not wait")
		}
		testenv.Eventually(t, "acknowledgements continue", func() bool { return !f.CaughtUp("b") })
	})
}
