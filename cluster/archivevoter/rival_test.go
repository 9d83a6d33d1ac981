package archivevoter

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// When one of two hosts is elected Raft leader, it needs time to become primary. TestElectionIsLeftAlone checks
// that the other host cannot get elected during that time. The time allowed must grow with each election that
// produces no primary.
func TestElectionIsLeftAlone(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.vote(p.a, 2, 3, 1, Write)
	term := uint64(3)
	waits := func(v *Voter, length time.Duration) {
		t.Helper()
		p.vote(v, term, 3, 1, Electing)
		if claimActive, err := v.Look(t.Context()); err != nil || !claimActive {
			t.Errorf("term %d: a look says that it can be elected: %v, %v", term, claimActive, err)
		}
		if _, _, err := v.Lift(t.Context(), term, 0, 0); err == nil {
			t.Errorf("term %d: it has the voter win an election", term)
		}
		p.clock.advance(length - 1)
		p.vote(v, term, 3, 1, Electing)
		p.clock.advance(1)
		p.vote(v, term, 3, 1, Write)
		term++
	}
	waits(p.b, 3*time.Second)
	waits(p.a, 3*time.Second)
	waits(p.b, 6*time.Second)
	waits(p.a, 6*time.Second)
	waits(p.b, 9*time.Second)
	p.clock.advance(10 * time.Second)
	// A host backs off from elections only if its peer won one recently. Host b won the last election, but host
	// a has not read the store for ten seconds and cannot tell how recently. Host a must therefore get the vote
	// without backing off.
	p.vote(p.a, term, 3, 1, Write)
}

// After one host wins a Raft election, the other backs off so that the winner has time to become primary.
// TestClaimEndsElections checks that the back-off grows with each win, up to a limit. It must be reset once a
// winner acquires the primary's lease.
func TestClaimEndsElections(t *testing.T) {
	var o Rival
	timing := Timing{}.withDefaults()
	at := time.Hour
	see := func(voteTerm uint64, lease Claim) {
		at += time.Second
		o.See(&Record{Raft: Raft{VoteTerm: voteTerm}, Lease: lease}, false, at, timing)
	}
	lasts := func(want time.Duration) {
		t.Helper()
		if want > 0 && !o.AtWork(at+want-1, timing) || o.AtWork(at+want, timing) {
			t.Errorf("it is not left alone for %v", want)
		}
	}
	see(1, Claim{})
	// A vote found on the first read could be long past, so it causes no back-off.
	lasts(0)
	see(2, Claim{})
	lasts(3 * time.Second)
	see(3, Claim{})
	lasts(6 * time.Second)
	old := Claim{Epoch: 1, Node: "a", Count: 1}
	see(3, old)
	lasts(0)
	// The other host wins another election, so this host must back off again. A lease in a new epoch would end
	// that back-off. The lease passed here is from the old epoch, so it must have no effect.
	see(4, old)
	lasts(3 * time.Second)
	old.Count++ // a lease renewal in the same epoch does not reset the election back-off
	see(5, old)
	lasts(6 * time.Second)
	see(6, Claim{Epoch: 2, Node: "a", Count: 9}) // a lease in a new epoch ends the back-off
	lasts(0)
	for term := range uint64(20) {
		see(7+term, Claim{})
	}
	lasts(30 * time.Second)
}

// A vote request is denied while another host holds the primary's lease. TestAwaitVote checks that AwaitVote
// succeeds within 100 ms after that lease expires. While waiting, it must read the object store only about once
// per second.
func TestAwaitVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, reads := time.Now(), 0
		st := store.NewMemory(func(r store.Request) {
			if r.Kind == store.KindGet {
				reads++
			}
		})
		p := &pair{t: t, store: storeAdapter{st}, key: NewKey()}
		now := func() time.Duration { return time.Hour + time.Since(began) }
		p.a, p.b = p.voter("a"), p.voter("b")
		p.a.cfg.Now, p.b.cfg.Now, p.a.reg.now, p.b.reg.now = now, now, now, now
		if err := p.a.Create(t.Context(), Raft{Term: 1, Entries: entries(1, 1, 1)}); err != nil {
			t.Fatal(err)
		}
		p.claim(p.a, 5, 7)
		p.lead(p.a, 1, 1, 1, 1)
		request := Candidate{Node: "b", Term: 2, LastIndex: 3, LastTerm: 1, Pre: true}
		verdict, _, err := p.b.AwaitVote(t.Context(), request, func() bool { return time.Since(began) < 3*time.Second })
		if took := time.Since(began); err != nil || verdict != Claimed || took < 3*time.Second || took > 3100*time.Millisecond {
			t.Errorf("while the claim stands: %v, %v after %v", verdict, err, took)
		}
		verdict, _, err = p.b.AwaitVote(t.Context(), request, func() bool { return true })
		if took := time.Since(began); err != nil || verdict != Agreed || took < 10*time.Second || took > 10100*time.Millisecond {
			t.Errorf("at its end: %v, %v after %v", verdict, err, took)
		}
		if reads > 12 {
			t.Errorf("the record was read %d times in ten seconds", reads)
		}
	})
}
