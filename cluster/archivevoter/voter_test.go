package archivevoter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/cluster/state"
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

// lead replicates a Raft log to the archive voter, as the leader of the given term. The log has one entry for
// each value in terms. It returns the voter's term afterwards.
func (p *pair) lead(v *Voter, term uint64, terms ...uint64) uint64 {
	p.t.Helper()
	r, err := v.Write(p.t.Context(), term, func(Raft) (Raft, error) { return Raft{Entries: entries(terms...)}, nil }, never)
	if err != nil {
		p.t.Fatal(err)
	}
	return r.Raft.Term
}

// claim simulates that a host is the primary in the given epoch, with unarchived commits up to the given
// transaction ID. From then on, each Raft log write by that host also renews its lease. The returned pointer
// tracks the latest lease deadline.
func (p *pair) claim(v *Voter, epoch, txid uint64) (until *time.Duration) {
	until = new(time.Duration)
	v.Claim(&Claimant{Epoch: epoch, Renewed: func(u time.Duration) { *until = u }, Held: func(Held) Held {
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

// The archive follows Raft's rules like any other voter. It votes once per term, does not vote for a candidate
// with an outdated log, and rejects log entries from the leader of an earlier term.
func TestVotesAsAnyVoter(t *testing.T) {
	forEachStore(t, func(t *testing.T, st store.Store) {
		p := newPair(t, st)
		p.vote(p.b, 2, 2, 1, Newer)
		p.vote(p.a, 2, 3, 1, Write)
		p.vote(p.b, 2, 3, 1, Voted)
		p.vote(p.a, 2, 3, 1, Agreed) // Repeating a granted vote request, as after a lost response, succeeds without a write.
		p.clock.advance(10 * time.Second)
		p.vote(p.b, 3, 3, 1, Write)
		// Host a asks again for the archive's vote in term 2, although host b has since won term 3. Each host
		// evaluates the archive's voting rules itself, on a cached copy of the archive's state. Host a's copy
		// is still from term 2, so the request succeeds.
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

// A primary's lease in the archive keeps the other host from getting the archive's vote. That host must first
// see no renewal for a full lease duration. The primary's own deadline is one lease duration after it sent the
// renewal, minus a safety margin.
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

// A host that becomes leader again must not trust its cache from an earlier term. The cache lists the recent
// commits that a primary has stored in the archive, and another primary may have replaced them meanwhile.
// Voter.Held reads this cache, and must report false until it is refreshed.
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
	// Host a last contacted the archive in term 1, so its cached list of the commits stored there is stale.
	// Asking it for that list in term 3 must fail.
	held(p.a, 3, 0)
	p.a.Claim(nil)
	p.lead(p.a, 3, 1, 1, 1, 2, 3)
	held(p.a, 3, 9)
}

// A host can get the archive's vote without waiting for the primary's lease to expire if the lease is its own,
// or if the primary has released it.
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

// An unexpired lease no longer blocks a vote once its primary is known to be fenced.
func TestFencedClaimIsOver(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.claim(p.a, 5, 7)
	p.lead(p.a, 1, 1, 1, 1)
	p.fenced = 4
	p.vote(p.b, 2, 3, 1, Claimed)
	p.fenced = 5
	p.vote(p.b, 2, 3, 1, Write)
}

// A vote or lease renewal takes effect only if the store applied the write. If the store applied it but the
// response was lost, the voter still reports success.
func TestLostAnswers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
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

// The archive stops acting as a Raft voter if the object that records its votes is deleted or replaced with an
// older version.
func TestLostRecord(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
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

// A host whose Raft log is behind the log stored in the archive can fetch the newer log with Lift, which also
// starts a new term. Lift fails for a host whose log is up to date.
func TestLift(t *testing.T) {
	p := newPair(t, store.NewMemory(nil))
	p.lead(p.a, 4, 1, 1, 1, 4)
	log, term, err := p.b.Lift(t.Context(), 2, 3, 1)
	if index, last := log.Last(); err != nil || term != 5 || index != 4 || last != 4 {
		t.Errorf("term %d, log to %d of term %d, %v", term, index, last, err)
	}
	// Host b cannot get the archive's vote in term 5. The Lift call above made the archive itself the candidate
	// in that term, so its vote is already spent.
	p.vote(p.b, 5, 4, 4, Voted)
	if _, _, err := p.b.Lift(t.Context(), 5, 4, 4); err == nil {
		t.Error("it leads although the host has all")
	}
}

// Decoding the archive voter's stored state fails if the data is malformed, truncated or modified, belongs to
// another voter, or has a newer format version.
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
