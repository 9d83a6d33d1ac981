package archivevoter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// clock is a fake clock that the test advances.
type clock struct {
	mu sync.Mutex
	at time.Duration // guarded by mu
}

func (c *clock) now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at
}

func (c *clock) advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at += d
}

// storeAdapter adapts an archive store to the Store interface.
type storeAdapter struct{ store.Store }

func (r storeAdapter) Read(ctx context.Context, key string) ([]byte, string, error) {
	body, object, err := r.Get(ctx, key, 0, -1)
	if errors.Is(err, store.ErrNotFound) {
		return nil, "", ErrAbsent
	}
	if err != nil {
		return nil, "", err
	}
	content, err := io.ReadAll(body)
	return content, object.Version, errors.Join(err, body.Close())
}

func (r storeAdapter) Replace(ctx context.Context, key, version string, content []byte) (string, error) {
	version, err := r.Store.Replace(ctx, key, version, content, nil)
	if errors.Is(err, store.ErrChanged) {
		err = ErrChanged
	}
	return version, err
}

// pair is a fixture of two hosts that share a store.
type pair struct {
	t      *testing.T
	store  Store
	clock  clock
	key    []byte
	fenced uint64
	a, b   *Voter
}

const voterID = Prefix + "test"

func (p *pair) voter(self string) *Voter {
	return New(Config{Store: p.store, ID: voterID, Key: p.key, Self: self, Now: p.clock.now, Fenced: func() uint64 { return p.fenced }, Timing: Timing{Request: time.Second}})
}

func newPair(t *testing.T, st store.Store) *pair {
	t.Helper()
	p := &pair{t: t, store: storeAdapter{st}, key: NewKey()}
	p.clock.advance(time.Hour)
	p.a, p.b = p.voter("a"), p.voter("b")
	if err := p.a.Create(t.Context(), Raft{Term: 1, Entries: entries(1, 1, 1)}); err != nil {
		t.Fatal(err)
	}
	if _, err := p.b.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p
}

// entries returns a log with one entry for each given term.
func entries(terms ...uint64) (log []Entry) {
	for i, term := range terms {
		log = append(log, Entry{Index: uint64(i + 1), Term: term})
	}
	return log
}

func never(*Record) bool { return false }

// The lead method makes v write a Raft log to the store, as the leader of the given term. The variadic
// arguments give the Raft term of each log entry. It returns the term that the store holds afterwards.
func (p *pair) lead(v *Voter, term uint64, terms ...uint64) uint64 {
	p.t.Helper()
	r, err := v.Write(p.t.Context(), term, func(Raft) (Raft, error) { return Raft{Entries: entries(terms...)}, nil }, never)
	if err != nil {
		p.t.Fatal(err)
	}
	return r.Raft.Term
}

// claim makes a host act as primary of the given epoch, with commits up to the given transaction ID. It returns
// a pointer to the host's lease deadline, which each renewal updates.
func (p *pair) claim(v *Voter, epoch, txid uint64) (until *time.Duration) {
	until = new(time.Duration)
	v.Claim(&Claimant{Epoch: epoch, Renewed: func(_, u time.Duration) { *until = u }, Held: func(Held) Held {
		return Held{"app": {Archived: state.Position{Epoch: walstream.Epoch(epoch), TXID: 1}, Parts: []Part{{To: state.Position{Epoch: walstream.Epoch(epoch), TXID: walstream.TXID(txid)}, Data: []byte("x")}}}}
	}})
	return until
}

func (p *pair) vote(v *Voter, term, index, lastTerm uint64, want Verdict) {
	p.t.Helper()
	got, _, err := v.Vote(p.t.Context(), Candidate{Node: v.cfg.Self, Term: term, LastIndex: index, LastTerm: lastTerm})
	if err != nil || got != want {
		p.t.Errorf("vote for %s in term %d: %v, %v; want %v", v.cfg.Self, term, got, err, want)
	}
}

// forEachStore runs test against a memory store and a directory store.
func forEachStore(t *testing.T, test func(t *testing.T, st store.Store)) {
	t.Run("memory", func(t *testing.T) { test(t, store.NewMemory(nil)) })
	t.Run("directory", func(t *testing.T) {
		st, err := dir.New(t.TempDir(), nil)
		if err != nil {
			t.Fatal(err)
		}
		test(t, st)
	})
}

// TestVotesAsAnyVoter checks that the archive voter, which the hosts emulate in object storage, obeys Raft's
// rules. It votes once per term, and rejects candidates with outdated logs and leaders of earlier terms.
func TestVotesAsAnyVoter(t *testing.T) {
	forEachStore(t, func(t *testing.T, st store.Store) {
		p := newPair(t, st)
		p.vote(p.b, 2, 2, 1, Newer)
		p.vote(p.a, 2, 3, 1, Write)
		p.vote(p.b, 2, 3, 1, Voted)
		p.vote(p.a, 2, 3, 1, Agreed) // Repeating a granted vote request, as after a lost response, succeeds without a write.
		p.clock.advance(10 * time.Second)
		p.vote(p.b, 3, 3, 1, Write)
		// Host a repeats its vote request for term 2. Each host emulates the voter from its own cache, and host
		// a's cache does not show term 3 yet. The vote is therefore granted again. That is harmless, because
		// host a did win term 2.
		p.vote(p.a, 2, 3, 1, Agreed)
		p.vote(p.voter("c"), 2, 3, 1, Higher)
		if known := p.lead(p.a, 2, 1, 1, 1, 2); known != 3 {
			t.Errorf("the leader of term 2 is told of term %d", known)
		}
		if known := p.lead(p.b, 3, 1, 1, 1, 3); known != 3 {
			t.Errorf("the leader of term 3 is told of term %d", known)
		}
		// The vote is denied: the candidate's log is longer than the voter's, but its last entry has an older
		// term.
		p.vote(p.a, 4, 9, 2, Newer)
	})
}

// TestClaimStands checks that a host must wait out the primary's lease before it can be elected. The wait lasts
// a full lease duration, and restarts whenever the host sees a renewal. The primary itself must stop relying on
// the lease a safety margin before it expires.
func TestClaimStands(t *testing.T) {
	forEachStore(t, func(t *testing.T, st store.Store) {
		p := newPair(t, st)
		until := p.claim(p.a, 5, 7)
		sent := p.clock.now()
		p.lead(p.a, 1, 1, 1, 1)
		if want := sent + 9*time.Second; *until != want {
			t.Errorf("it holds until %v, want %v", *until, want)
		}
		p.clock.advance(8 * time.Second) // host b first sees host a's lease after this delay
		p.vote(p.b, 2, 3, 1, Claimed)
		p.clock.advance(9 * time.Second)
		p.vote(p.b, 2, 3, 1, Claimed)
		p.lead(p.a, 1, 1, 1, 1) // host a renews its lease
		p.clock.advance(2 * time.Second)
		p.vote(p.b, 2, 3, 1, Claimed)
		if _, verdict, err := p.b.Promise(t.Context(), 2, 6); err != nil || verdict != Claimed {
			t.Errorf("asked for positions it says %v, %v", verdict, err)
		}
		p.clock.advance(10 * time.Second)
		p.vote(p.b, 2, 3, 1, Write)
		held, verdict, err := p.b.Promise(t.Context(), 2, 6)
		if err != nil || !verdict.Yes() || held["app"].End().TXID != 7 {
			t.Errorf("it holds %v, %v, %v", held, verdict, err)
		}
		if known := p.lead(p.a, 1, 1, 1, 1); known != 2 {
			t.Errorf("the old holder renews in term 1: term %d", known)
		}
	})
}

// The archive voter stores recent commits for the next primary, and each host caches them. TestHeldInTerm
// checks that the Held method ignores a cache from an earlier Raft term. Another primary may have saved
// different commits since that term.
func TestHeldInTerm(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	held := func(v *Voter, term, want uint64) {
		t.Helper()
		if got, ok := v.Held(term); got["app"].End().TXID != walstream.TXID(want) || ok != (want != 0) {
			t.Errorf("in term %d %s has it hold %v, %v; want %d", term, v.cfg.Self, got, ok, want)
		}
	}
	p.claim(p.a, 5, 7)
	p.lead(p.a, 1, 1, 1, 1)
	held(p.a, 1, 7)
	if err := p.a.Release(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	p.vote(p.b, 2, 3, 1, Write)
	held(p.b, 2, 7)
	p.claim(p.b, 6, 9)
	p.lead(p.b, 2, 1, 1, 1, 2)
	held(p.b, 2, 9)
	// The first host's cache is from term 1, so it must not be used in term 3.
	held(p.a, 3, 0)
	p.a.Claim(nil)
	p.lead(p.a, 3, 1, 1, 1, 2, 3)
	held(p.a, 3, 9)
}

// An unexpired lease normally blocks elections. TestClaimIsOver checks two exceptions: the lease holder itself
// can be elected, and either host can be elected once the lease is released.
func TestClaimIsOver(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.claim(p.a, 5, 7)
	p.lead(p.a, 1, 1, 1, 1)
	p.vote(p.b, 2, 3, 1, Claimed)
	p.vote(p.voter("a"), 2, 3, 1, Write) // after a restart, host a gets the vote despite its own unexpired lease
	p.fenced = 5
	p.clock.advance(10 * time.Second)
	p.vote(p.b, 3, 3, 1, Write)
	p.fenced = 0
	p.claim(p.b, 6, 8)
	p.lead(p.b, 3, 1, 1, 1, 3)
	if err := p.b.Release(t.Context(), 5); err != nil { // Releasing the lease for epoch 5 must leave host b's newer lease, from epoch 6, in place.
		t.Fatal(err)
	}
	p.vote(p.a, 4, 4, 3, Claimed)
	p.b.Claim(nil)
	if err := p.b.Release(t.Context(), 6); err != nil {
		t.Fatal(err)
	}
	p.clock.advance(recheckInterval)
	p.vote(p.a, 4, 4, 3, Write)
	if at, err := p.a.Read(t.Context()); err != nil || at["app"].TXID != 8 {
		t.Errorf("after a release it holds %v, %v", at, err)
	}
}

// A host that saw a claim long ago, but not its release, does not take the next claim for that expired one.
func TestClaimAfterUnseenReleaseStands(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.claim(p.a, 5, 7)
	p.lead(p.a, 1, 1, 1, 1)
	p.vote(p.b, 2, 3, 1, Claimed)
	if err := p.a.Release(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	p.clock.advance(time.Hour)
	p.lead(p.a, 1, 1, 1, 1)
	p.vote(p.b, 2, 3, 1, Claimed)
}

// TestFencedClaimIsOver checks that a host can be elected before the primary's lease expires if it knows that
// the primary has stopped writing.
func TestFencedClaimIsOver(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.claim(p.a, 5, 7)
	p.lead(p.a, 1, 1, 1, 1)
	p.fenced = 4
	p.vote(p.b, 2, 3, 1, Claimed)
	p.fenced = 5
	p.vote(p.b, 2, 3, 1, Write)
}

// Votes and lease renewals are recorded by writing to object storage. TestLostAnswers checks that they succeed
// if the write went through but its response was lost, and fail if it never went through.
func TestLostAnswers(t *testing.T) {
	testenv.Extended(t, "is slow")
	st := store.NewMemory(nil)
	p := newPair(t, st)
	lost := errors.New("connection reset")
	st.Inject(store.Fault{Kind: store.KindPut, Times: 1, Lost: lost})
	p.vote(p.a, 2, 3, 1, Write)
	p.vote(p.b, 2, 3, 1, Voted)
	p.clock.advance(10 * time.Second)
	st.Inject(store.Fault{Kind: store.KindPut, Times: 2, Err: lost})
	p.vote(p.b, 3, 3, 1, Write)
	st.Inject(store.Fault{Kind: store.KindPut, Err: lost})
	if _, _, err := p.a.Vote(t.Context(), Candidate{Node: "a", Term: 4, LastIndex: 3, LastTerm: 1}); !errors.Is(err, lost) {
		t.Errorf("a store that takes nothing: %v", err)
	}
	until := p.claim(p.a, 9, 9)
	if _, err := p.a.Write(t.Context(), 4, func(Raft) (Raft, error) { return Raft{Entries: entries(1, 1, 1)}, nil }, never); err == nil || *until != 0 {
		t.Errorf("it holds the lease until %v, %v", *until, err)
	}
}

// When two hosts request the vote concurrently, at most one gets it in each term.
func TestBothWrite(t *testing.T) {
	forEachStore(t, func(t *testing.T, st store.Store) {
		p := newPair(t, st)
		votes := make([][2]Verdict, 20)
		var all sync.WaitGroup
		for i, v := range []*Voter{p.a, p.b} {
			all.Go(func() {
				for term := range votes {
					votes[term][i], _, _ = v.Vote(context.Background(), Candidate{Node: v.cfg.Self, Term: uint64(term + 2), LastIndex: 3, LastTerm: 1})
				}
			})
		}
		all.Wait()
		won := 0
		for term, v := range votes {
			if v[0] == Write && v[1] == Write {
				t.Errorf("it has voted twice in term %d", term+2)
			}
			if v[0] == Write || v[1] == Write {
				won++
			}
		}
		if won == 0 {
			t.Error("it has voted for nobody")
		}
	})
}

// The archive voter remembers its past votes in its stored Record. TestLostRecord checks that vote requests
// fail with ErrLost once the Record is deleted or replaced with an older version.
func TestLostRecord(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, tt := range []struct {
		name string
		harm func(st *store.Memory, old []byte) error
	}{
		{"deleted", func(st *store.Memory, _ []byte) error { return st.Delete(context.Background(), Key(voterID)) }},
		{"put back", func(st *store.Memory, old []byte) error { st.Corrupt(Key(voterID), old); return nil }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			st := store.NewMemory(nil)
			p := newPair(t, st)
			old, err := p.a.reg.record.encode(voterID, p.key)
			if err != nil {
				t.Fatal(err)
			}
			p.vote(p.a, 2, 3, 1, Write)
			p.vote(p.a, 3, 3, 1, Write)
			if err := tt.harm(st, old); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if _, _, err := p.a.Vote(t.Context(), Candidate{Node: "a", Term: 4, LastIndex: 3, LastTerm: 1}); !errors.Is(err, ErrLost) {
					t.Errorf("it votes: %v", err)
				}
			}
			if !errors.Is(p.a.Status().Err, ErrLost) {
				t.Errorf("status %+v", p.a.Status())
			}
		})
	}
}

// As a Raft voter, the archive stores a copy of the leader's log. TestLift checks that the Lift method fetches
// that copy for a host that lags behind. The method must return an error for a host that is already up to date.
func TestLift(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.lead(p.a, 4, 1, 1, 1, 4)
	log, term, err := p.b.Lift(t.Context(), 2, 3, 1)
	if index, last := log.Last(); err != nil || term != 5 || index != 4 || last != 4 {
		t.Errorf("term %d, log to %d of term %d, %v", term, index, last, err)
	}
	// Lift has used up the vote for term 5, so no host can get it.
	p.vote(p.b, 5, 4, 4, Voted)
	if _, _, err := p.b.Lift(t.Context(), 5, 4, 4); err == nil {
		t.Error("it leads although the host has all")
	}
}

// TestNoRecord checks that decode rejects data that is malformed, truncated or modified, belongs to another
// voter, or has a newer format version.
func TestNoRecord(t *testing.T) {
	good, err := (&Record{Number: 7, Write: "w", Lease: Claim{1, "a", 2}}).encode(voterID, make([]byte, KeySize))
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]error{
		"": ErrRecord, "{": ErrRecord, "{}": ErrRecord, `{"version":1}`: ErrRecord, `{"version":3}`: ErrVersion,
		string(good[:len(good)/2]): ErrRecord,
		string(slices.Concat(good[:len(good)-12], []byte("AAAA"), good[len(good)-8:])): ErrRecord,
	} {
		if _, err := decode([]byte(text), voterID, make([]byte, KeySize)); !errors.Is(err, want) {
			t.Errorf("%.40q: %v, want %v", text, err, want)
		}
	}
	for _, id := range []string{Prefix + "other"} {
		if _, err := decode(good, id, make([]byte, KeySize)); !errors.Is(err, ErrRecord) {
			t.Errorf("as that of %s: %v", id, err)
		}
	}
	if r, err := decode(good, voterID, make([]byte, KeySize)); err != nil || r.Number != 7 || r.Lease != (Claim{1, "a", 2}) {
		t.Errorf("%+v, %v", r, err)
	}
}

func FuzzDecode(f *testing.F) {
	good, err := (&Record{Number: 7, Write: "w"}).encode(voterID, make([]byte, KeySize))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = decode(text, voterID, make([]byte, KeySize)) })
}

// Load reads back what Saved.Save wrote to a data directory, and calling Forget twice is not an error.
func TestSaved(t *testing.T) {
	dir := t.TempDir()
	if s, err := Load(dir); err != nil || s.ID != "" {
		t.Errorf("%+v, %v", s, err)
	}
	want := Saved{ID: NewID(), Key: NewKey(), Number: 3}
	if err := want.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := Load(dir)
	got.Version = 0
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) || !Is(got.ID) || Is("ns6c30v60v26od3lo4ag8hbptg") {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
	for range 2 {
		if err := Forget(dir); err != nil {
			t.Fatal(err)
		}
	}
}

// cancelingStore cancels a context after each read.
type cancelingStore struct {
	Store
	cancel context.CancelFunc
}

func (s cancelingStore) Read(ctx context.Context, key string) ([]byte, string, error) {
	defer s.cancel()
	return s.Store.Read(ctx, key)
}

// A request fails with the context's error if the context is canceled just as the store responds.
func TestCanceledAfterRead(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p.store = cancelingStore{p.store, cancel}
	if _, err := p.voter("b").Read(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

// readOnlyStore rejects writes while denied is set.
type readOnlyStore struct {
	Store
	denied *bool
}

func (s readOnlyStore) Replace(ctx context.Context, key, version string, content []byte) (string, error) {
	if *s.denied {
		return "", fs.ErrPermission
	}
	return s.Store.Replace(ctx, key, version, content)
}

// A host that cannot write cannot take over, so successful reads must not hide that its vote was rejected.
func TestRejectedVoteIsReportedUntilAWriteSucceeds(t *testing.T) {
	for name, repair := range map[string]func(p *pair, v *Voter){
		"probe": func(p *pair, v *Voter) { _, _ = v.Read(p.t.Context()) },
		"vote": func(p *pair, v *Voter) {
			_, _, _ = v.Vote(p.t.Context(), Candidate{Node: "b", Term: 3, LastIndex: 3, LastTerm: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, denied := newPair(t, store.NewMemory(nil)), true
				p.store = readOnlyStore{p.store, &denied}
				v := p.voter("b")
				if _, _, err := v.Vote(t.Context(), Candidate{Node: "b", Term: 2, LastIndex: 3, LastTerm: 1}); err == nil {
					t.Fatal("the vote succeeded")
				}
				if _, err := v.Read(t.Context()); err != nil {
					t.Fatal(err)
				}
				if s := v.Status(); !errors.Is(s.Err, fs.ErrPermission) || s.Waits == 0 {
					t.Errorf("after a read: %+v", s)
				}
				denied = false
				repair(p, v)
				if s := v.Status(); s.Err != nil || s.Waits != 0 {
					t.Errorf("once writes succeed: %+v", s)
				}
			})
		})
	}
}
