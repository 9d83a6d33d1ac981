package founding

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/internal/retry"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/walstream/durable"
)

const (
	MethodMeet = "cluster.meet" // anyone to anyone, before they are members
	methodVote = "cluster.vote" // who would found a cluster to the others
)

// voteFile is DATA-DIR/founding.json: the one node that this one has agreed to
// let found a cluster. It is never changed, and removed once this node is a member.
const (
	voteFile    = "founding.json"
	voteVersion = 1
)

// answerWait is how much longer than a lease a node may take to answer.
const answerWait = time.Second

// vote is a vote.
type vote struct {
	Version int    `json:"version"`
	Founder string `json:"founder"` // ID
}

// MeetAnswer is what a node tells of itself before it is known to be a member.
type MeetAnswer struct {
	ID      string `json:"id"`
	Cluster string `json:"cluster"` // its ID; empty: none yet
	Expect  int    `json:"expect"`  // how many nodes it expects to found a cluster with
}

// voteRequest asks a node to let another one found the cluster.
type voteRequest struct {
	Founder string `json:"founder"`
	Expect  int    `json:"expect"`
}

// founder is this node's part in founding a cluster of a given number of nodes
// that are all alike. Each has one vote, durable, and whoever has the votes of a
// majority begins the cluster: so no two do. That nobody is left without one, they
// all vote for the lowest ID, once all of them have been seen.
type founder struct {
	member *member.Member
	config Config
	expect int

	mu   sync.Mutex
	vote string // ID; empty: not given yet; guarded by mu
}

// Config says what a node founds a cluster with.
type Config struct {
	DataDir  string
	Resolver discover.Resolver
	Timing   member.Timing
	Logger   *slog.Logger
}

// Founding is what a node answers those who would found a cluster, and its own part in
// that. It is safe for concurrent use.
type Founding struct {
	member  *member.Member
	config  Config
	founder atomic.Pointer[founder] // while, and after, a cluster is founded together
}

// New returns that of a member, which founds nothing until Begin is called.
func New(m *member.Member, config Config) *Founding {
	return &Founding{member: m, config: config}
}

// Begin has this node be one of expect that found a cluster: it can give its vote then.
func (g *Founding) Begin(expect int) error {
	f := &founder{member: g.member, config: g.config, expect: expect}
	var err error
	if f.vote, err = readVote(g.config.DataDir); err != nil {
		return err
	}
	g.founder.Store(f)
	return nil
}

// Run finds out whether this node is the one that begins the cluster, or is to join it.
// It tries until ctx ends. Begin comes first.
func (g *Founding) Run(ctx context.Context, peers []string) (begin bool, err error) {
	f := g.founder.Load()
	var p retry.Pause
	for {
		begin, joined, err := f.round(ctx, peers)
		if err == nil && (begin || joined) {
			return begin, nil
		}
		if err == nil {
			err = member.ErrNoPrimary
		}
		g.config.Logger.Info("found cluster: try again", "expect", f.expect, "error", err)
		if p.Wait(ctx); ctx.Err() != nil {
			return false, fmt.Errorf("found cluster of %d nodes: %w (%w)", f.expect, err, ctx.Err())
		}
	}
}

// round looks once who is there. joined says that there is a cluster.
func (f *founder) round(ctx context.Context, peers []string) (begin, joined bool, err error) {
	addresses, err := discover.Expand(ctx, f.config.Resolver, peers)
	if err != nil {
		return false, false, err
	}
	met := map[string]string{f.member.Self(): ""} // nodes without a cluster: ID to address
	var errs []error
	for _, address := range addresses {
		answer, err := f.meet(ctx, address)
		switch {
		case err != nil:
			errs = append(errs, err)
		case answer.Cluster != "":
			return false, true, nil
		case answer.ID == f.member.Self():
		case answer.Expect != f.expect:
			errs = append(errs, fmt.Errorf("node at %s expects %d nodes, and this one %d: give all the same number", address,
				answer.Expect, f.expect))
		default:
			met[answer.ID] = address
		}
	}
	if len(met) > f.expect {
		return false, false,
			fmt.Errorf("%d nodes without a cluster are there, and %d are expected: start the others without an expected number once there is a cluster",
				len(met), f.expect)
	}
	if !f.stands(met) {
		return false, false, errors.Join(append(errs,
			fmt.Errorf("%d of %d nodes are there, or another one is to begin", len(met), f.expect))...)
	}
	return f.elect(ctx, met)
}

func (f *founder) meet(ctx context.Context, address string) (answer MeetAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, f.config.Timing.Lease+answerWait)
	defer cancel()
	err = f.member.CallAddress(ctx, address, MethodMeet, member.Empty{}, &answer)
	return answer, err
}

// stands tells whether this node may ask for votes: all are there and it has the
// lowest ID, or it has begun to before.
func (f *founder) stands(met map[string]string) bool {
	f.mu.Lock()
	vote := f.vote
	f.mu.Unlock()
	if vote != "" {
		return vote == f.member.Self()
	}
	return len(met) >= f.expect && slices.Min(slices.Collect(maps.Keys(met))) == f.member.Self()
}

// elect asks for votes, its own first.
func (f *founder) elect(ctx context.Context, met map[string]string) (begin, joined bool, err error) {
	if err := f.grant(f.member.Self(), f.expect); err != nil {
		return false, false, err
	}
	votes, errs := 1, []error{}
	for id, address := range met {
		if id == f.member.Self() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, f.config.Timing.Lease+answerWait)
		err := f.member.CallAddress(ctx, id+"@"+address, methodVote, voteRequest{Founder: f.member.Self(), Expect: f.expect},
			nil)
		cancel()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		votes++
	}
	if votes <= f.expect/2 {
		return false, false, fmt.Errorf("%d of %d nodes let this one begin: %w", votes, f.expect, errors.Join(errs...))
	}
	f.config.Logger.Info("this node begins the cluster", "votes", votes, "expect", f.expect)
	return true, false, nil
}

// grant gives this node's vote, durable on return, if it was not given to another.
func (f *founder) grant(id string, expect int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case expect != f.expect:
		return fmt.Errorf("vote for node %s: %w: it expects %d nodes, and this one %d", id, member.ErrInvalid, expect,
			f.expect)
	case f.vote == id:
		return nil
	case f.vote != "":
		return fmt.Errorf("vote for node %s: %w: node %s has this one's vote; if that is gone for good, empty the data dirs of all and start again",
			id, member.ErrInvalid, f.vote)
	}
	path := filepath.Join(f.config.DataDir, voteFile)
	if err := durable.WriteJSON(path, vote{Version: voteVersion, Founder: id}, 0o600); err != nil {
		return fmt.Errorf("vote for node %s: %w", id, err)
	}
	f.vote = id
	return nil
}

func readVote(dataDir string) (string, error) {
	var v vote
	err := durable.ReadJSON(filepath.Join(dataDir, voteFile), voteVersion, &v)
	return v.Founder, err
}

// answerMeet tells whether this node is in a cluster.
func (g *Founding) answerMeet() MeetAnswer {
	answer := MeetAnswer{ID: g.member.Self()}
	if f := g.founder.Load(); f != nil {
		answer.Expect = f.expect
	}
	if g.member.InGossip() { // made once it belongs to one
		answer.Cluster = g.member.ID()
	}
	return answer
}

// answerVote gives this node's vote, unless it is a member already or has never
// been asked to found anything.
func (g *Founding) answerVote(r voteRequest) error {
	f := g.founder.Load()
	if f == nil || g.member.InGossip() {
		return fmt.Errorf("vote for node %s: %w: this node is not about to found a cluster", r.Founder, member.ErrInvalid)
	}
	return f.grant(r.Founder, r.Expect)
}

// End removes this node's vote once it is a member.
func End(dataDir string) error {
	if err := os.Remove(filepath.Join(dataDir, voteFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("end of founding: %w", err)
	}
	return nil
}

// Answer sets what this node answers those who would found a cluster.
func (g *Founding) Answer() {
	g.member.Server.Handle(MethodMeet,
		member.Method(func(context.Context, string, member.Empty) (MeetAnswer, error) { return g.answerMeet(), nil }))
	g.member.Server.Handle(methodVote,
		member.Method(func(_ context.Context, from string, r voteRequest) (member.Empty, error) {
			if r.Founder != from {
				return member.Empty{}, fmt.Errorf("vote for node %s: %w: node %s asks", r.Founder, member.ErrInvalid, from)
			}
			return member.Empty{}, g.answerVote(r)
		}))
}
