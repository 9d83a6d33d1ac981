package bootstrapvote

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
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

const (
	MethodMeet = "cluster.meet" // requests a node's ID, its cluster ID and the cluster size that it expects
	// methodVote asks a node to vote for the sender as the node that bootstraps the cluster.
	methodVote = "cluster.vote"
)

// voteFile, in the data directory, records which node this node voted for to bootstrap the cluster. The
// vote never changes. The file is removed once this node is a member.
const (
	voteFile    = "founding.json"
	voteVersion = 1
)

// callTimeoutExtra is added to the lease duration to get the timeout of an RPC to another node.
const callTimeoutExtra = time.Second

// vote is the content of voteFile.
type vote struct {
	Version int    `json:"version"`
	Founder string `json:"founder"` // node ID
}

// MeetAnswer is the response to [MethodMeet]. It describes the responding node, which may not belong to a
// cluster yet.
type MeetAnswer struct {
	ID      string `json:"id"`
	Cluster string `json:"cluster"` // cluster ID; empty if the node is not a member yet
	// Expect is the number of nodes with which the responding node expects to bootstrap the cluster. It is 0 if
	// that node has not called [Vote.Begin].
	Expect int `json:"expect"`
}

// voteRequest asks a node to vote for Founder to bootstrap the cluster.
type voteRequest struct {
	Founder string `json:"founder"`
	Expect  int    `json:"expect"`
}

// founder holds this node's state while the nodes vote on which of them bootstraps the cluster. Each node has
// one durable vote and the winner needs a majority, so there is at most one winner. To avoid a split vote, a
// node starts to request votes only after it has reached all expected nodes, and only if it has the lowest ID.
type founder struct {
	member *member.Member
	config Config
	expect int

	mu sync.Mutex
	// vote is the ID of the node that this node chose to bootstrap the cluster, or "" if it has not voted. It
	// is guarded by mu.
	vote string
}

// Config configures a [Vote].
type Config struct {
	DataDir  string
	Resolver discover.Resolver
	Timing   member.Timing
	Logger   *slog.Logger
}

// A Vote represents this node in the vote on which node bootstraps a new cluster. It requests votes and
// responds to the other nodes' requests. It is safe for concurrent use.
type Vote struct {
	member  *member.Member
	config  Config
	founder atomic.Pointer[founder] // nil until Begin
}

// New returns a [Vote], through which the local node m helps choose the node that bootstraps the cluster.
// The node casts no vote until [Vote.Begin] is called.
func New(m *member.Member, config Config) *Vote {
	return &Vote{member: m, config: config}
}

// Begin allows this node to vote on which node bootstraps the cluster. It loads the node's earlier vote from
// disk, if there is one. The expect argument is the total number of nodes, including this one.
func (g *Vote) Begin(expect int) error {
	f := &founder{member: g.member, config: g.config, expect: expect}
	var err error
	if f.vote, err = readVote(g.config.DataDir); err != nil {
		return err
	}
	g.founder.Store(f)
	return nil
}

// Run reports whether this node should bootstrap the cluster (true) or join an existing one (false). It
// retries until that is decided or ctx is done. Begin must be called first.
func (g *Vote) Run(ctx context.Context, peers []string) (begin bool, err error) {
	f := g.founder.Load()
	p := backoff.Backoff{Max: time.Second}
	for {
		begin, joined, err := f.round(ctx, peers)
		if err == nil && (begin || joined) {
			return begin, nil
		}
		if err == nil {
			err = member.ErrNoPrimary
		}
		g.config.Logger.Info("cannot bootstrap the cluster yet; retrying", "expect", f.expect, "error", err)
		if !p.Wait(ctx) {
			return false, fmt.Errorf("bootstrap cluster of %d nodes: %w (%w)", f.expect, err, ctx.Err())
		}
	}
}

// round makes one attempt to decide which node bootstraps the cluster. It polls the peers, and requests their
// votes if this node may be a candidate. The first result is true if this node has won and should bootstrap the
// cluster. The second is true if a peer already belongs to a cluster.
func (f *founder) round(ctx context.Context, peers []string) (begin, joined bool, err error) {
	addresses, err := discover.Expand(ctx, f.config.Resolver, peers)
	if err != nil {
		return false, false, err
	}
	// The met map holds the addresses of the nodes that are ready to bootstrap the cluster, by node ID. It
	// includes this node, whose address is not needed.
	met := map[string]string{f.member.Self(): ""}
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
			errs = append(errs, fmt.Errorf("node at %s expects %d nodes, but this node expects %d; "+
				"set the same number on all nodes", address,
				answer.Expect, f.expect))
		default:
			met[answer.ID] = address
		}
	}
	if len(met) > f.expect {
		return false, false,
			fmt.Errorf("found %d nodes without a cluster, but expected %d; "+
				"start the extra nodes without an expected number after the cluster is bootstrapped",
				len(met), f.expect)
	}
	if !f.mayCampaign(met) {
		return false, false, errors.Join(append(errs,
			fmt.Errorf("found %d of %d nodes; waiting for the rest, or for another node to bootstrap the cluster", len(met),
				f.expect))...)
	}
	return f.elect(ctx, met)
}

func (f *founder) meet(ctx context.Context, address string) (answer MeetAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, f.config.Timing.Lease+callTimeoutExtra)
	defer cancel()
	err = f.member.CallAddress(ctx, address, MethodMeet, member.Empty{}, &answer)
	return answer, err
}

// mayCampaign reports whether this node may request votes to bootstrap the cluster. The keys of the met map are
// the IDs of this node and of the peers that it has reached.
//
// If this node has already voted, it may campaign only if it voted for itself. If it has not voted, it must
// have reached all expected nodes and have the lowest ID among them.
func (f *founder) mayCampaign(met map[string]string) bool {
	f.mu.Lock()
	vote := f.vote
	f.mu.Unlock()
	if vote != "" {
		return vote == f.member.Self()
	}
	return len(met) >= f.expect && slices.Min(slices.Collect(maps.Keys(met))) == f.member.Self()
}

// elect votes for this node to bootstrap the cluster, and then requests the other nodes' votes. It returns an
// error unless a majority agrees.
func (f *founder) elect(ctx context.Context, met map[string]string) (begin, joined bool, err error) {
	if err := f.grant(f.member.Self(), f.expect); err != nil {
		return false, false, err
	}
	votes, errs := 1, []error{}
	for id, address := range met {
		if id == f.member.Self() {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, f.config.Timing.Lease+callTimeoutExtra)
		err := f.member.CallAddress(ctx, id+"@"+address, methodVote, voteRequest{Founder: f.member.Self(), Expect: f.expect},
			nil)
		cancel()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		votes++
	}
	if !majority.Of(f.expect).Reached(votes) {
		return false, false, errors.Join(append(errs,
			fmt.Errorf("%d of %d nodes voted for this node to bootstrap", votes, f.expect))...)
	}
	f.config.Logger.Info("this node is bootstrapping the cluster", "votes", votes, "expect", f.expect)
	return true, false, nil
}

// grant durably casts this node's vote for the given node to bootstrap the cluster. It fails if this node has
// voted for another node, or if the two nodes expect different cluster sizes.
func (f *founder) grant(id string, expect int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case expect != f.expect:
		return fmt.Errorf("vote for node %s: %w: it expects %d nodes, but this node expects %d", id, member.ErrInvalid, expect,
			f.expect)
	case f.vote == id:
		return nil
	case f.vote != "":
		return fmt.Errorf("vote for node %s: %w: this node already voted for node %s; if that node is permanently lost, "+
			"empty the data directories of all nodes and start again",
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

// handleMeet returns this node's ID, its cluster ID and the cluster size that it expects.
func (g *Vote) handleMeet() MeetAnswer {
	answer := MeetAnswer{ID: g.member.Self()}
	if f := g.founder.Load(); f != nil {
		answer.Expect = f.expect
	}
	if g.member.InGossip() { // gossip starts once the node belongs to a cluster
		answer.Cluster = g.member.ID()
	}
	return answer
}

// handleVote handles another node's request for a vote to bootstrap the cluster. It rejects the request if this
// node is already a member or Begin has not been called, and otherwise lets founder.grant decide.
func (g *Vote) handleVote(r voteRequest) error {
	f := g.founder.Load()
	if f == nil || g.member.InGossip() {
		return fmt.Errorf("vote for node %s: %w: this node is not bootstrapping a cluster", r.Founder, member.ErrInvalid)
	}
	return f.grant(r.Founder, r.Expect)
}

// End removes the file that records this node's vote on which node bootstraps the cluster. Call it once this
// node is a member.
func End(dataDir string) error {
	if err := os.Remove(filepath.Join(dataDir, voteFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("finish bootstrap: %w", err)
	}
	return nil
}

// Answer registers the RPC handlers of this package.
func (g *Vote) Answer() {
	g.member.Server.Handle(MethodMeet,
		member.Method(func(context.Context, string, member.Empty) (MeetAnswer, error) { return g.handleMeet(), nil }))
	g.member.Server.Handle(methodVote,
		member.Method(func(_ context.Context, from string, r voteRequest) (member.Empty, error) {
			if r.Founder != from {
				return member.Empty{}, fmt.Errorf("vote for node %s: %w: the request came from node %s", r.Founder,
					member.ErrInvalid, from)
			}
			return member.Empty{}, g.handleVote(r)
		}))
}
