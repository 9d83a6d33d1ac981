// Package replication is a node's role as follower of a primary: it gets the live stream, has a worker
// for each database, and holds the places of copies that are to come. [Heartbeats] are what primary and
// followers tell each other beside that.
package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// Role is what a node does as follower.
type Follower struct {
	*role.Roles
	findSeed SeedFinder
	stream   *Link

	replication atomic.Pointer[Replication] // while this node follows
}

// New returns what a node does as follower: it gets live messages over stream.
func NewFollower(r *role.Roles, findSeed SeedFinder, stream *Link) *Follower {
	return &Follower{Roles: r, findSeed: findSeed, stream: stream}
}

// SeedFinder returns the newest archived point of a database, from which a new replica is restored.
type SeedFinder func(ctx context.Context, name string) (*restore.Point, error)

// pullsAtOnce is how many databases pull at a time: enough for a long round trip, and few enough for the handshakes not
// to keep the primary from renewing its lease.
const pullsAtOnce = 16

// Replication is this node's work as follower of one primary: the live stream, and a
// worker for each database.
type Replication struct {
	role     *Follower
	upstream *database.Upstream
	heads    heads

	mu         sync.Mutex
	followings map[string]*database.Follower // by database; guarded by mu
}

// Follow implements [cluster.Data]. examine looks at a copy that somebody has written to.
func (r *Follower) Follow(ctx context.Context, t cluster.FollowerTerm,
	examine func(context.Context, *database.Database)) error {
	if t.Primary == "" || t.Primary == r.Cluster.Self() {
		return r.stayFenced(ctx)
	}
	r.Databases.Metrics.Took(cluster.RoleFollower)
	r.learnNames(ctx, t.Primary, r.Config.Taken(r.Cluster.State().Databases))
	r.Databases.CreatePlaceholders()
	r.Shared.Gate.Promise(walstream.Epoch(t.Epoch)) // nothing of an earlier primary any more
	l := &Replication{role: r, followings: map[string]*database.Follower{}, upstream: &database.Upstream{
		Epoch: walstream.Epoch(t.Epoch), Line: t.Line, Primary: t.Primary,
		Now:  func() state.Line { return r.Cluster.State().Line() },
		Dial: r.Pull, Sources: func() []string { return r.seedSources(t.Primary) },
		Examine: examine, LookupChecksum: r.stood(t.Primary), Pulls: make(dbfile.Limiter, pullsAtOnce),
	}}
	if r.Config.Archive != "" {
		l.upstream.Archive = r.findSeed
	}
	l.heads.client = pull.NewClient(pull.ClientConfig{Dial: r.Pull(t.Primary), Logger: r.Shared.Logger})
	l.upstream.Last = l.heads.of
	r.replication.Store(l)
	defer r.replication.CompareAndSwap(l, nil)
	return l.run(ctx)
}

// stayFenced keeps all databases readable and closed to writers while there is
// no primary.
func (r *Follower) stayFenced(ctx context.Context) error {
	r.Databases.Metrics.Took(cluster.RoleFenced)
	if err := r.Databases.Fence(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// seedSources returns the nodes to seed from, followers first, so that the
// primary reads as little as possible for it.
func (r *Follower) seedSources(primary string) []string {
	ids := slices.DeleteFunc(r.Roles.Copying(), func(id string) bool { return id == primary })
	return append(ids, primary)
}

// MethodReseed asks a follower to reseed its copies.
const MethodReseed = "node.reseed"

// AnswerReseed is the follower's side.
func (r *Follower) AnswerReseed(ctx context.Context, _ string, _ []byte) (any, error) {
	l := r.replication.Load()
	if l == nil {
		return nil, errors.New("the node is no follower at present: only a follower's copies are fetched anew")
	}
	var waits []<-chan struct{}
	l.Each(func(f *database.Follower) { waits = append(waits, f.RequestRepair()) })
	for _, done := range waits {
		select {
		case <-done:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait until the copies are current: %w", ctx.Err())
		}
	}
	return nil, nil
}

// Distrust has the worker of a database repair damaged pages, and returns what is closed once that is
// done; nil: it has none. follows is false if this node does not follow.
func (r *Follower) Distrust(d *database.Database, found *dbfile.Report) (done <-chan struct{}, follows bool) {
	l := r.replication.Load()
	if l == nil {
		return nil, false
	}
	l.Each(func(f *database.Follower) {
		if f.Database == d {
			done = f.RequestPageRepair(found)
		}
	})
	return done, true
}

// Replication returns this node's work as follower of the present primary; nil: it follows none.
func (r *Follower) Replication() *Replication { return r.replication.Load() }
