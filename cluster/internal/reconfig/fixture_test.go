package reconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const testEpoch = 7

var discard = slog.New(slog.DiscardHandler)

// A fixture is the term of a primary, whose ID is "a". Its members run real Raft in virtual time. The test decides
// which of them grant the lease and which have the acknowledged commits.
type fixture struct {
	t       *testing.T
	ctx     context.Context
	token   secure.Token
	store   *memStore
	hosts   map[string]*host
	primary *host
	keeper  *leasing.Keeper
	voters  *Voters
	session *ArchiveSession
	endTerm context.CancelFunc

	mu       sync.Mutex
	progress map[string]progress // guarded by mu
	expected map[string]int      // the calls of Expect that are in effect, by node; guarded by mu
	onCheck  func()              // if set, CaughtUp calls it once; guarded by mu
	// releasedAt lists the voters at the time when acknowledgements last stopped waiting. Guarded by mu.
	releasedAt string
}

// progress is a member's condition as the primary sees it.
type progress int

const (
	current progress = iota // has every acknowledged commit
	busy                    // has them only while acknowledgements wait for it
	lagging                 // lacks acknowledged commits
	silent                  // has them, but grants no lease
)

type host struct {
	*member.Member
	ip, dir string
	archive *memArchive
	vote    *ArchiveVoter
}

// newFixture starts a cluster with the given voters and non-voters, which are lists of one-letter IDs. Member "w" is a
// witness, and "r" is a configured read replica.
func newFixture(t *testing.T, voters, nonvoters string) *fixture {
	f := &fixture{t: t, token: secure.NewToken(), store: newMemStore(), hosts: map[string]*host{},
		progress: map[string]progress{}, expected: map[string]int{}}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	f.ctx = ctx
	for _, id := range strings.Split(voters+nonvoters, "") {
		h := f.startHost(id)
		if id == "a" {
			f.primary = h
			testenv.Must(f.t, errors.Join(h.Raft.Bootstrap(f.ctx), h.Raft.StandAlone()))
			_, err := h.Raft.Lead(f.ctx)
			testenv.Must(f.t, err)
		}
		f.apply(state.Command{PutNode: &state.Node{ID: id, Name: id, Address: h.Address(), Witness: id == "w", Nonvoter: id == "r"}})
		if strings.Contains(voters, id) {
			testenv.Must(f.t, f.primary.Raft.AddVoter(f.ctx, id, h.Address(), 0))
		} else {
			testenv.Must(f.t, f.primary.Raft.AddNonvoter(f.ctx, id, h.Address(), 0))
		}
	}
	f.startTerm()
	return f
}

func (f *fixture) startHost(id string) *host {
	h := &host{ip: fmt.Sprint("127.1.0.", len(f.hosts)+1), dir: virtualtest.TempDir(f.t), archive: &memArchive{store: f.store, place: "first"}}
	h.Member = member.New(member.Config{DataDir: h.dir, Name: id, Listen: h.ip + ":7400", Timing: member.TimingLAN(), Logger: discard}, id, "cluster")
	keys, err := secure.NewKeyring(id, f.token)
	testenv.Must(f.t, err)
	ready := make(chan struct{})
	close(ready)
	testenv.Must(f.t, h.Start(network.With(context.Background(), virtualtest.NetworkOf(f.t).Start(h.ip)), keys, ready))
	f.t.Cleanup(func() { testenv.Must(f.t, h.Close()) })
	h.vote = f.openArchiveVoter(h)
	h.vote.Answer()
	h.Serve()
	f.hosts[id] = h
	return h
}

// openArchiveVoter loads the archive voter from the host's data directory, as the start of a node does.
func (f *fixture) openArchiveVoter(h *host) *ArchiveVoter {
	vote, err := OpenArchiveVoter(h.Member, ArchiveConfig{DataDir: h.dir, Name: h.Name(), Archive: h.archive,
		Fenced: func() uint64 { return 0 }, Timing: member.TimingLAN(), Logger: discard})
	testenv.Must(f.t, err)
	return vote
}

func (f *fixture) startTerm() {
	term, timing := f.primary.Raft.Status().Term, member.TimingLAN()
	f.keeper = leasing.NewKeeper(testEpoch, "a", timing.Timing, discard, func(_ context.Context, id string) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.progress[id] == silent {
			return member.ErrUnreachable
		}
		return nil
	})
	f.voters = New(f.primary.Member, Config{Term: term, Keeper: f.keeper, Copies: f, Timing: timing, Logger: discard})
	f.session = f.primary.vote.NewSession(ArchiveSessionConfig{Epoch: testEpoch, Term: term, Keeper: f.keeper, Voters: f.voters, Copies: f})
	ctx, cancel := context.WithCancel(f.ctx)
	f.endTerm = cancel
	f.voters.Within(ctx)
	f.run(f.keeper.Run)
	f.set(strings.Join(f.voters.grantors(), ""), current)
}

// run starts a task that ends with the test, or when stop is called.
func (f *fixture) run(task func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	var wg sync.WaitGroup
	wg.Go(func() { task(ctx) })
	stop = func() { cancel(); wg.Wait() }
	f.t.Cleanup(stop)
	return stop
}

// within returns a context for an operation that must succeed soon, or is expected to block.
func (f *fixture) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.ctx, d)
	f.t.Cleanup(cancel)
	return ctx
}

// set changes the condition of the members with the given one-letter IDs. The leases of silent members have expired
// on return.
func (f *fixture) set(ids string, p progress) {
	f.mu.Lock()
	for _, id := range strings.Split(ids, "") {
		f.progress[id] = p
	}
	f.mu.Unlock()
	for _, id := range strings.Split(ids, "") {
		testenv.Eventually(f.t, "the grant of "+id, func() bool { return f.keeper.Fresh(id) == (p != silent) })
	}
}

// CaughtUp implements [Replicas].
func (f *fixture) CaughtUp(id string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.onCheck != nil {
		f.onCheck()
		f.onCheck = nil
	}
	return id != "w" && f.progress[id] != lagging && (f.progress[id] != busy || f.expected[id] > 0)
}

// Expect implements [Replicas].
func (f *fixture) Expect(ids []string) (release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range ids {
		f.expected[id]++
	}
	return sync.OnceFunc(func() {
		voters := f.voterList()
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, id := range ids {
			f.expected[id]--
		}
		f.releasedAt = voters
	})
}

// member returns a host's entry in the Raft configuration.
func (f *fixture) member(id string) consensus.Member {
	return consensus.Member{ID: id, Address: f.hosts[id].Address()}
}

// voterList returns the sorted IDs of the voting hosts, followed by "+archive" if the archive votes.
func (f *fixture) voterList() string {
	list := strings.Join(slices.Sorted(slices.Values(f.primary.VotingHosts())), "")
	if f.primary.ArchiveVoter() != "" {
		list += "+archive"
	}
	return list
}

func (f *fixture) wantVoters(want string) {
	f.t.Helper()
	if got := f.voterList(); got != want {
		f.t.Fatalf("the voters are %s, want %s", got, want)
	}
}

func (f *fixture) apply(c state.Command) {
	f.t.Helper()
	_, err := f.primary.Apply(f.ctx, c)
	testenv.Must(f.t, err)
}

func (f *fixture) wantError(err, want error) {
	f.t.Helper()
	if !errors.Is(err, want) {
		f.t.Errorf("got error %v, want %v", err, want)
	}
}
