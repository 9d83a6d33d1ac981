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
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/database/disk"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/metrics"
	"github.com/lsnode/lsnode/walstream/pull"
)

// look is how often it is looked whether a term has begun, or is over.
const look = 10 * time.Millisecond

// Roles knows which role this node has at the moment, and has what all parts of it work with. It is
// safe for concurrent use.
type Roles struct {
	Config    *config.Config
	Cluster   *cluster.Cluster
	Databases *catalog.Set
	Shared    *dbfile.Shared
	Metrics   *metrics.Metrics
	Disks     *disk.Disks

	lease   atomic.Pointer[cluster.Lease] // while this node is primary
	session atomic.Pointer[Session]       // while this node is primary, and can write
}

// New returns the roles of a node with databases.
func New(d *catalog.Set, disks *disk.Disks) *Roles {
	return &Roles{Config: d.Config, Cluster: d.Cluster, Databases: d, Shared: d.Shared, Metrics: d.Metrics, Disks: disks}
}

// Elected says that this node is primary from now on, until over is called.
func (r *Roles) Elected(lease *cluster.Lease) (over func()) {
	r.lease.Store(lease)
	return func() { r.lease.Store(nil) }
}

// Lease returns the lease by which this node is primary; nil: it is not.
func (r *Roles) Lease() *cluster.Lease { return r.lease.Load() }

// Begin says that a term of this node's as primary has begun, until over is called.
func (r *Roles) Begin(t *Session) (over func()) {
	r.session.Store(t)
	return func() { r.session.Store(nil) }
}

// Session returns this node's work as primary; nil: it is not primary at the moment.
func (r *Roles) Session() *Session { return r.session.Load() }

// Now is what this node is now; primary only while it may write, and its disks can be written to: a
// process that was stopped may look at its role before it finds out that its lease has ended.
func (r *Roles) Now() cluster.Role {
	role := r.Cluster.Role()
	if lease := r.lease.Load(); role == cluster.RolePrimary && lease != nil && (!lease.Valid() || r.Disks.Err() != nil) {
		return cluster.RoleFenced
	}
	return role
}

// Shown is role as people and load balancers are told: a primary is a candidate until its
// databases are open, since SQLite keeps a connection read-only that is opened before.
func (r *Roles) Shown() api.Role {
	if r.Config.Witness {
		return api.RoleWitness
	}
	role := r.Now()
	if role == cluster.RolePrimary && !r.Opened() {
		return api.RoleCandidate
	}
	return api.Role(role)
}

// silence is for how long nothing may be heard of a primary that is still named as one: no
// failover takes as long.
func (r *Roles) silence() time.Duration { return max(5*time.Second, 3*r.Cluster.Timing().Lease) }

// Primary returns the ID of the primary that this node knows, or "". One that has not been
// heard of for a while is none.
func (r *Roles) Primary() string {
	switch r.Now() {
	case cluster.RolePrimary:
		return r.Cluster.Self()
	case cluster.RoleFollower:
		if p := r.Cluster.State().Primary.Node; r.Cluster.Hears(p, r.silence()) {
			return p
		}
	}
	return ""
}

// Of is another member's role as far as this node can tell.
func (r *Roles) Of(id, primary string) api.Role {
	switch {
	case id == r.Cluster.Self():
		return r.Shown()
	case r.Cluster.State().IsWitness(id):
		return api.RoleWitness
	case id == primary:
		return api.RolePrimary
	case primary == "" || !r.Cluster.Alive(id):
		return api.RoleFenced
	}
	return api.RoleFollower
}

// Opened tells whether every database that can be was open for writing in this term. One that
// comes later doesn't take that back.
func (r *Roles) Opened() bool {
	t := r.session.Load()
	if t == nil {
		return false
	}
	if !t.opened.Load() && r.Databases.Writable() {
		t.opened.Store(true)
	}
	return t.opened.Load()
}

// Serving returns this node's term. One that is elected and hasn't opened its
// databases yet, or not closed them, is waited for.
func (r *Roles) Serving(ctx context.Context) (*Session, error) {
	for r.Now() == cluster.RolePrimary {
		if t := r.session.Load(); t != nil {
			return t, nil
		}
		if !backoff.Sleep(ctx, look) {
			return nil, fmt.Errorf("%w: this node is about to be, or has just been: %w", api.ErrNotPrimary, ctx.Err())
		}
	}
	return nil, r.NotPrimary()
}

// NotPrimary says who is primary instead of this node.
func (r *Roles) NotPrimary() error {
	primary := cmp.Or(r.Cluster.State().Nodes[r.Primary()].Name, "not known at the moment")
	return fmt.Errorf("%w: that is %s", api.ErrNotPrimary, primary)
}

// NodeNames returns the names of nodes, sorted.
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

// Copying returns the other members that keep databases and seem to be alive.
func (r *Roles) Copying() (ids []string) {
	for _, m := range r.Cluster.State().Members() {
		if !m.Witness && m.ID != r.Cluster.Self() && r.Cluster.Alive(m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// The protocols that the data path speaks on the node-to-node port.
const (
	ProtocolNATS = "lsnode-nats/1"
	ProtocolPull = "lsnode-pull/1"
)

// Pull returns what connects to a node to pull from it.
func (r *Roles) Pull(node string) pull.Dialer { return r.dialer(node, ProtocolPull) }

// Messages returns what connects to a node for its live messages.
func (r *Roles) Messages(node string) pull.Dialer { return r.dialer(node, ProtocolNATS) }

func (r *Roles) dialer(node, protocol string) pull.Dialer {
	return func(ctx context.Context) (net.Conn, error) { return r.Cluster.Dial(ctx, node, protocol) }
}
