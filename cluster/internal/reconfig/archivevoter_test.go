package reconfig

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// wantArchiveVote sets whether the archive should vote, and lets the primary adjust the voters once.
func (f *fixture) wantArchiveVote(wanted bool) {
	f.apply(state.Command{SetArchiveVote: &state.SetArchiveVote{Wanted: wanted}})
	_ = f.voters.adjust(f.ctx) // the tests check the resulting voters
}

// newPair starts the hosts a and b, with the archive as their third voter. It also returns that voter's ID.
func newPair(t *testing.T) (f *fixture, id string) {
	f, id = newIdlePair(t)
	f.run(f.session.Keep)
	return f, id
}

// newIdlePair is like newPair, but the primary does not write to the voter's record in the background.
func newIdlePair(t *testing.T) (f *fixture, id string) {
	f = newFixture(t, "a", "b")
	f.wantArchiveVote(true)
	f.wantVoters("ab+archive")
	testenv.Eventually(t, "b knows the archive voter", func() bool { return f.hosts["b"].ArchiveVoter() != "" })
	return f, f.primary.ArchiveVoter()
}

// loseFollower silences b, and waits until the primary holds its lease with the archive.
func (f *fixture) loseFollower() {
	f.t.Helper()
	f.set("b", silent)
	testenv.Eventually(f.t, "the archive's grant", func() bool { return f.keeper.Fresh(f.primary.ArchiveVoter()) })
}

// ask requests the archive's vote for the next term and epoch, as a candidate whose databases are fenced.
func (f *fixture) ask(candidate *ArchiveVoter, id string) (promote.Answer, error) {
	fenced := make(chan struct{})
	close(fenced)
	return candidate.Ask(f.ctx, id, f.primary.Raft.Status().Term+1, testEpoch+1, fenced)
}

// quiet reports whether the archive lets b start an election, according to a new read of the record.
func (f *fixture) quiet(id string) bool { return f.openArchiveVoter(f.hosts["b"]).Quiet(f.ctx, id) }

func never(archivevoter.Held) bool { return false }

func TestArchiveGetsNoVote(t *testing.T) {
	for name, obstruct := range map[string]func(*fixture){
		"a database is not archived":  func(f *fixture) { f.primary.archive.notReady = errStore },
		"the other host lags":         func(f *fixture) { f.set("b", lagging) },
		"the other host has no store": func(f *fixture) { f.hosts["b"].archive.place = "" },
		"the other host has a copy of the store": func(f *fixture) {
			f.apply(state.Command{MakeVoter: &state.MakeVoter{ID: testVoterID, Key: archivevoter.NewKey()}})
			testenv.Must(f.t, f.primary.vote.learn(f.ctx, testVoterID))
			testenv.Must(f.t, f.primary.vote.get(testVoterID).Create(f.ctx, archivevoter.Raft{}))
			copied := newMemStore()
			for key, o := range f.store.objects {
				copied.objects[key] = o
			}
			f.hosts["b"].archive.store = copied
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			f := newFixture(t, "ab", "")
			obstruct(f)
			f.apply(state.Command{SetArchiveVote: &state.SetArchiveVote{Wanted: true}})
			_, err := f.session.Adjust(f.ctx, f.primary.Raft.Configuration(), nil)
			testenv.Must(f.t, err)
			if f.wantVoters("ab"); f.primary.vote.Status(false).Err == nil {
				t.Error("the status reports no obstacle")
			}
		})
	}
}

// If the archive could acknowledge its own addition, the other host might never learn of the third voter.
func TestArchiveIsAddedOnlyWithBothHosts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "ab", "")
		f.run(f.session.Keep)
		f.run(func(ctx context.Context) { // Raft counts a new voter's acknowledgement only once it sends an entry.
			for backoff.Sleep(ctx, 100*time.Millisecond) {
				_, _ = f.primary.Apply(ctx, state.Command{RaiseEpoch: &state.RaiseEpoch{}}) // fails without a quorum
			}
		})
		f.onCheck = func() {
			virtualtest.NetworkOf(t).Cut(f.primary.ip, f.hosts["b"].ip)
			f.progress["b"] = silent
		}
		f.apply(state.Command{SetArchiveVote: &state.SetArchiveVote{Wanted: true}})
		if done, _ := f.session.Adjust(f.ctx, f.primary.Raft.Configuration(), nil); done {
			t.Error("the archive was added without b")
		}
	})
}

func TestArchiveVoterStaysWhileAQuorumNeedsIt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, _ := newPair(t)
		f.loseFollower()
		f.wantArchiveVote(false)
		f.wantVoters("ab+archive")

		f.set("b", lagging) // Only the archive's record has the primary's last commits.
		f.wantArchiveVote(false)
		f.wantVoters("ab+archive")
		if _, _, err := f.store.Read(f.ctx, archivevoter.Key(f.primary.ArchiveVoter())); err != nil {
			t.Errorf("read the record: %v", err)
		}

		f.set("b", current)
		f.wantArchiveVote(false)
		f.wantVoters("ab")
	})
}

func TestFollowerIsRemovedOnlyUnderTheArchivesLease(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, _ := newPair(t)
		f.store.locked(func() { f.store.down = true })
		f.wantError(f.voters.Remove(f.within(2*time.Second), "b"), context.DeadlineExceeded)
		f.wantVoters("ab+archive")
		f.store.locked(func() { f.store.down = false })
		testenv.Must(f.t, f.voters.Remove(f.within(time.Minute), "b"))
		if !f.keeper.Lease().Valid() {
			t.Error("the removal has ended the lease")
		}
	})
}

func TestLeaseInTheArchiveBlocksATakeover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newPair(t)
		f.session.Begin()
		if !f.quiet(id) {
			t.Error("the archive objects to an election although it holds no lease")
		}
		f.loseFollower()
		if _, err := f.ask(f.hosts["b"].vote, id); err == nil || f.quiet(id) || !f.session.Holds() {
			t.Errorf("vote: %v; b may start an election: %t; the primary knows of its lease: %t", err, f.quiet(id), f.session.Holds())
		}
		f.store.locked(func() { f.store.down = true })
		if _, err := f.ask(f.openArchiveVoter(f.hosts["b"]), id); err == nil || f.quiet(id) {
			t.Errorf("without the store, vote: %v; b may start an election: %t", err, f.quiet(id))
		}
	})
}

func TestLeaseIsErasedOnlyWhenThePrimaryNoLongerCountsIt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newPair(t)
		f.session.Begin()
		f.loseFollower()
		f.set("b", lagging)
		if time.Sleep(2 * releaseDelay); f.quiet(id) {
			t.Error("the lease was erased while b lacked commits")
		}
		f.set("b", current)
		testenv.Eventually(t, "the lease is erased", func() bool { return !f.session.Holds() })
		if f.keeper.Fresh(id) || !f.quiet(id) {
			t.Errorf("the primary counts the archive's grant: %t; b may start an election: %t", f.keeper.Fresh(id), f.quiet(id))
		}
	})
}

// The request erases the candidate's own old lease, which must outlast its last write.
func TestCandidateAsksTheArchiveOnlyOnceItIsFenced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newPair(t)
		_, err := f.primary.vote.Ask(f.within(2*hostResponseWait), id, f.primary.Raft.Status().Term, testEpoch+1, nil)
		f.wantError(err, context.DeadlineExceeded)
	})
}

func TestOnlyAPromotedPrimaryReplacesTheStoredCommits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newPair(t)
		f.set("b", silent)
		testenv.Must(f.t, f.session.AwaitNeeded(f.within(time.Minute), f.ctx))
		if held, err := f.session.Hold(f.ctx, never); err != nil || len(held) > 0 {
			t.Errorf("during the promotion, the record holds %v: %v", held, err)
		}
		f.session.Begin()
		if held, err := f.session.Hold(f.ctx, never); err != nil || held["app"].End() != lastCommit {
			t.Errorf("after the promotion, the record holds %v: %v", held, err)
		}
		answer, err := f.ask(f.primary.vote, id)
		if err != nil || answer.Positions["app"] != lastCommit || !answer.NoPromote {
			t.Errorf("the archive reports %+v to a candidate: %v", answer, err)
		}
	})
}

// The caller of Hold acknowledges commits, so Hold must fail unless the record carries this primary's lease.
func TestHoldFailsWithoutALeaseInTheArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newPair(t)
		f.session.Begin()
		always := func(archivevoter.Held) bool { return true }
		_, err := f.session.Hold(f.ctx, always)
		f.wantError(err, member.ErrStaleEpoch)

		f.loseFollower()
		f.store.locked(func() { f.store.down = true })
		_, err = f.session.Hold(f.ctx, never)
		f.wantError(err, errStore)
		f.store.locked(func() { f.store.down = false })

		_, _, err = f.primary.vote.get(id).Promise(f.ctx, f.primary.Raft.Status().Term+1, testEpoch+1)
		testenv.Must(f.t, err)
		if _, err := f.session.Hold(f.ctx, always); err == nil {
			t.Error("Hold succeeded after the archive had voted in a later epoch")
		}
	})
}

func TestHoldFailsWithoutAnArchiveVoter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "a", "")
		_, err := f.session.Hold(f.ctx, never)
		f.wantError(err, member.ErrUnreachable)
		f.wantError(f.session.AwaitNeeded(f.ctx, f.ctx), member.ErrUnreachable)
	})
}

// A copy of the record in another archive lacks the primary's lease and its later commits.
func TestMovedArchiveCastsNoVote(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newPair(t)
		b := f.hosts["b"]
		if _, err := f.ask(b.vote, testVoterID); err == nil {
			t.Error("the record voted for a voter with another ID")
		}
		b.archive.place = "second"
		f.run(b.vote.Run)
		testenv.Eventually(t, "b notices the move", func() bool { return b.vote.Status(false).Err != nil })
		for _, vote := range []*ArchiveVoter{b.vote, f.openArchiveVoter(b)} {
			if _, err := f.ask(vote, id); err == nil || vote.Quiet(f.ctx, id) {
				t.Errorf("vote: %v; b may start an election: %t", err, vote.Quiet(f.ctx, id))
			}
		}
		f.wantArchiveVote(true)
		f.wantVoters("ab") // The primary replaces a voter that b cannot use.
	})
}

func TestRevertedRecordCastsNoVoteAfterARestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, id := newIdlePair(t)
		b, revert := f.hosts["b"], f.store.backUp()
		_, err := b.vote.get(id).Sign(f.ctx)
		testenv.Must(f.t, err)
		testenv.Must(f.t, b.vote.persist())
		restore := f.store.backUp()

		revert()
		restarted := f.openArchiveVoter(b)
		_, err = f.ask(restarted, id)
		f.wantError(err, archivevoter.ErrLost)
		testenv.Must(f.t, restarted.persist())

		restore() // A record that has been lost once stays untrusted.
		for _, vote := range []*ArchiveVoter{restarted, f.openArchiveVoter(b)} {
			if _, err := f.ask(vote, id); err == nil {
				t.Error("the record has voted again")
			}
		}
	})
}

// A former leader's log may have been overwritten in part by its successor.
func TestOnlyTheLeaderCopiesItsLogToTheArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t, "ab", "")
		term := f.primary.Raft.Status().Term
		testenv.Must(f.t, f.primary.Raft.TransferTo(f.ctx, "b"))
		for _, term := range []uint64{term, term + 1} {
			_, err := f.primary.Raft.Disk(term)(archivevoter.Raft{})
			f.wantError(err, consensus.ErrNotLeader)
		}
	})
}

func TestArchiveVoterKeepsItsIdentity(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f, _ := newPair(t)
		_, err := f.primary.Apply(f.ctx, state.Command{MakeVoter: &state.MakeVoter{ID: testVoterID, Key: archivevoter.NewKey()}})
		f.wantError(err, state.ErrInvalid)
	})
}
