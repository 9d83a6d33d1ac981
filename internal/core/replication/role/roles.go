package role

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/disk"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream/pull"
)

// Roles tracks this node's current role and holds the dependencies that the node's components share. It is
// safe for concurrent use.
//
// The cluster's notifier (Cluster.Changed) also signals that a term has started, opened its databases, resumed after
// a failed switchover, or ended. Wait for it with [catalog.Set.Await] instead of polling.
type Roles struct {
	Config    *config.Config
	Cluster   *cluster.Cluster
	Databases *catalog.Set
	Shared    *dbfile.Shared
	Metrics   *metrics.Metrics
	Disks     *disk.Disks

	lease   atomic.Pointer[cluster.Lease] // set while this node is primary
	session atomic.Pointer[Session]       // set while this node serves as primary, from before its databases are writable
	// leasedAt is the last time at which this node is known to have held the lease, or nil.
	leasedAt atomic.Pointer[time.Time]

	started    time.Time
	sawPrimary atomic.Int64 // when WithoutPrimary last found a primary, as a duration since started
}

// New returns the Roles of the node that owns the databases in d.
func New(d *catalog.Set, disks *disk.Disks) *Roles {
	return &Roles{Config: d.Config, Cluster: d.Cluster, Databases: d, Shared: d.Shared, Metrics: d.Metrics, Disks: disks,
		started: time.Now()}
}

// SetLease records that this node is primary under lease, until unset is called.
func (r *Roles) SetLease(lease *cluster.Lease) (unset func()) {
	r.lease.Store(lease)
	return func() { r.lease.Store(nil) }
}

// Lease returns the primary's lease, or nil if this node is not primary.
func (r *Roles) Lease() *cluster.Lease { return r.lease.Load() }

// SetSession records t as the state of this node's current term as primary, until unset is called.
func (r *Roles) SetSession(t *Session) (unset func()) {
	r.session.Store(t)
	r.Cluster.Notify()
	context.AfterFunc(t.Ctx, r.Cluster.Notify)
	return func() { r.session.Store(nil); r.Cluster.Notify() }
}

// Session returns the state of this node's current term as primary, or nil if it is not serving as primary.
func (r *Roles) Session() *Session { return r.session.Load() }

// Current returns this node's role. It returns RoleFenced for a primary whose disks are not writable or
// whose lease has expired. It checks the lease itself because, after the process was suspended, package
// cluster may not have noticed the expiry yet.
func (r *Roles) Current() cluster.Role {
	role := r.Cluster.Role()
	if lease := r.lease.Load(); role == cluster.RolePrimary && lease != nil && (!lease.Valid() || r.Disks.Err() != nil) {
		return cluster.RoleFenced
	}
	return role
}

// HoldsLease reports whether this node is primary under a valid lease, which proves that it has no successor.
// [Roles.Current] does not prove that, because it also returns RolePrimary while a term starts or ends.
func (r *Roles) HoldsLease() bool {
	lease := r.lease.Load()
	return lease != nil && lease.Valid() && r.Current() == cluster.RolePrimary
}

// Reported returns the role that users and load balancers see.
//
// A new primary appears as a candidate until its databases are writable. Otherwise, an application might open a
// database while it is still read-only. SQLite would keep that connection read-only even after the file became
// writable.
func (r *Roles) Reported() api.Role {
	if r.Config.Witness {
		return api.RoleWitness
	}
	role := r.Current()
	if role == cluster.RolePrimary && !r.Opened() {
		return api.RoleCandidate
	}
	return api.Role(role)
}

// primaryTimeout returns how long this node keeps reporting another node as primary without hearing from it.
// The value is chosen to exceed the duration of a normal failover.
func (r *Roles) primaryTimeout() time.Duration { return max(5*time.Second, 3*r.Cluster.Timing().Lease) }

// Primary returns the ID of the primary. It returns "" if this node is neither the primary nor a follower, or
// has not heard from the primary within primaryTimeout.
func (r *Roles) Primary() string {
	switch r.Current() {
	case cluster.RolePrimary:
		return r.Cluster.Self()
	case cluster.RoleFollower:
		if p := r.Cluster.State().Primary.Node; r.Cluster.Hears(p, r.primaryTimeout()) {
			return p
		}
	}
	return ""
}

// primarySampleInterval is the precision of [Roles.WithoutPrimary].
const primarySampleInterval = 2 * time.Second

// SamplePrimary records when there last was a primary, until ctx is done.
func (r *Roles) SamplePrimary(ctx context.Context) error {
	for backoff.Until(ctx, coalesce.After(primarySampleInterval)) {
		r.WithoutPrimary()
	}
	return nil
}

// WithoutPrimary returns for how long [Roles.Primary] has been empty. Unless [Roles.SamplePrimary] is running, it
// counts from the last call that found a primary.
func (r *Roles) WithoutPrimary() time.Duration {
	uptime := time.Since(r.started)
	if r.Primary() != "" {
		r.sawPrimary.Store(int64(uptime))
	}
	return uptime - time.Duration(r.sawPrimary.Load())
}

// gossipTime is how long gossip may take to discover the live members, or to spread a change.
const gossipTime = 10 * time.Second

// Unheard returns the names of the members of which this node knows nothing yet, because it has only just started, or
// either node has only just joined.
func (r *Roles) Unheard() (names []string) {
	recent := func(t time.Time) bool { return time.Since(t).Abs() <= gossipTime }
	s := r.Cluster.State()
	starting := recent(r.started) || recent(s.Nodes[r.Cluster.Self()].Joined)
	for _, m := range r.Cluster.KnownMembers() {
		if !starting && !recent(m.Joined) {
			continue
		}
		if _, heard := r.Cluster.Gossip(m.ID); !heard && !r.Cluster.Alive(m.ID) {
			names = append(names, m.Name)
		}
	}
	return names
}

// MemberRole returns the role of the member with the given ID, as this node sees it. The primary argument is
// the result of [Roles.Primary].
func (r *Roles) MemberRole(id, primary string) api.Role {
	switch {
	case id == r.Cluster.Self():
		return r.Reported()
	case r.Cluster.State().IsWitness(id):
		return api.RoleWitness
	case id == primary:
		return api.RolePrimary
	case primary == "" || !r.Cluster.Alive(id): // this node may be the one that is cut off
		return api.RoleUnknown
	}
	// A node stays fenced if it cannot reach the primary. Every node announces that role briefly, when it starts (with
	// epoch 0 and no problem) and when it hands over.
	announced, _ := r.Cluster.Gossip(id)
	current := r.Cluster.State().Primary
	fenced := announced.Role == string(cluster.RoleFenced) && (announced.Epoch != 0 || announced.Problem != "")
	// A node that has not heard of the promotion still follows the former primary.
	outdated := announced.Role == string(cluster.RoleFollower) && announced.Epoch < current.Epoch
	if (fenced || outdated) && time.Since(current.Since) > gossipTime {
		return api.RoleUnknown // gossip may also have lost a later announcement
	}
	return api.RoleFollower
}

// Opened reports whether this node is primary and has finished making its databases writable. It ignores
// databases that are not expected to become writable, such as a file that lsnode refuses to replicate.
//
// Once true, the result stays true for the term, even if a database is added.
func (r *Roles) Opened() bool {
	t := r.session.Load()
	if t == nil {
		return false
	}
	if !t.opened.Load() && r.Databases.Writable() && !t.opened.Swap(true) {
		r.Cluster.Notify()
	}
	return t.opened.Load()
}

// Opening reports whether this node is primary, and is still making progress toward [Roles.Opened].
func (r *Roles) Opening() bool {
	t := r.session.Load()
	return t != nil && t.Ctx.Err() == nil && t.Progressing() && !r.Opened()
}

// Serving returns the state of this node's current term as primary. It waits if that term is still starting or
// is ending. It returns an error that wraps [api.ErrNotPrimary] if the node is not primary or ctx is done
// first.
func (r *Roles) Serving(ctx context.Context) (*Session, error) {
	var t *Session
	var primary bool
	settled := func() bool {
		primary, t = r.Current() == cluster.RolePrimary, r.session.Load()
		return !primary || t != nil
	}
	if !settled() && !r.Databases.Await(ctx, settled) { // every sync gets here, so check before subscribing
		return nil, fmt.Errorf("%w: this node's term as primary is starting or ending: %w", api.ErrNotPrimary, ctx.Err())
	}
	if !primary {
		return nil, r.NotPrimary()
	}
	return t, nil
}

// NotPrimary returns an error that wraps [api.ErrNotPrimary] and names the current primary, if it is known.
func (r *Roles) NotPrimary() error {
	primary := cmp.Or(r.Cluster.State().Nodes[r.Primary()].Name, "currently unknown")
	return fmt.Errorf("%w: the primary is %s", api.ErrNotPrimary, primary)
}

// NodeNames returns the sorted names of the nodes with the given IDs, skipping unknown IDs. If the archive
// acts as a voter, its name is "archive".
func (r *Roles) NodeNames(ids []string) []string {
	names := []string{}
	for _, id := range ids {
		if m, ok := r.Cluster.State().Nodes[id]; ok {
			names = append(names, m.Name)
		} else if archivevoter.Is(id) {
			names = append(names, "archive")
		}
	}
	slices.Sort(names)
	return names
}

// LiveDataPeers returns the IDs of the other members that store databases and appear to be alive.
func (r *Roles) LiveDataPeers() (ids []string) {
	for _, m := range r.Cluster.State().Members() {
		if !m.Witness && m.ID != r.Cluster.Self() && r.Cluster.Alive(m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// LivePermanentPeers is like [Roles.LiveDataPeers], but omits ephemeral replicas. Use it to pick a node for work
// that the cluster depends on.
func (r *Roles) LivePermanentPeers() []string {
	nodes := r.Cluster.State().Nodes
	return slices.DeleteFunc(r.LiveDataPeers(), func(id string) bool { return nodes[id].Ephemeral })
}

// Names of the protocols on the node-to-node port that carry database content: the live stream, and
// fetching missing data.
const (
	ProtocolNATS = "lsnode-nats/1"
	ProtocolPull = "lsnode-pull/1"
)

// PullDialer returns a dialer for fetching transactions and snapshots from a node.
func (r *Roles) PullDialer(node string) pull.Dialer { return r.dialer(node, ProtocolPull) }

// StreamDialer returns a dialer for the live stream of commits that a node publishes as primary.
func (r *Roles) StreamDialer(node string) pull.Dialer { return r.dialer(node, ProtocolNATS) }

func (r *Roles) dialer(node, protocol string) pull.Dialer {
	return func(ctx context.Context) (net.Conn, error) { return r.Cluster.Dial(ctx, node, protocol) }
}
