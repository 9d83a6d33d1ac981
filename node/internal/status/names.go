package status

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

const (
	pathsTimeout = 20 * time.Second // for the primary's response, which may list thousands of databases
	pathsRetry   = time.Second      // the first pause after a failed request
	pathsTTL     = time.Minute
)

// Names holds the facts that show whether a --db flag has another name for a database than the cluster has, or is missing.
// The node then keeps the replica in its data directory, and its application uses an empty file.
type Names struct {
	Unregistered []config.Database // the --db flags whose names the cluster has never registered
	Unconfigured map[string]string // the paths of the replicas in the data directory, by database
	OnPrimary    map[string]string // the paths on the last other primary that responded, by database; nil if none has
}

func (n Names) suspicious() bool { return len(n.Unregistered) > 0 && len(n.Unconfigured) > 0 }

// without returns n without the old names of renamed files. Their problem has advice that adding a --db would contradict.
func (n Names) without(renamed []catalog.Renamed) Names {
	if len(renamed) > 0 {
		n.Unconfigured = maps.Clone(n.Unconfigured)
	}
	for _, r := range renamed {
		delete(n.Unconfigured, r.Old)
	}
	return n
}

// meant returns the sorted names of the cluster's databases that an unregistered flag may refer to.
func (n Names) meant(flag config.Database) (names []string) {
	if n.OnPrimary[flag.Name] != "" { // the primary has this flag too, so the database is new
		return nil
	}
	for name, path := range n.Unconfigured {
		if n.OnPrimary != nil {
			path = n.OnPrimary[name]
		}
		if filepath.Base(path) == filepath.Base(flag.Path) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// misnamed records the --db flags that have the wrong name.
func (f *findings) misnamed(st api.Status, n Names) {
	if !n.suspicious() {
		return
	}
	if n.OnPrimary == nil && st.Role != api.RolePrimary {
		if st.Primary != "" {
			f.add(health.KindUnknown, true, "check the status again",
				"%s has not compared its --db names with the primary's yet", f.node).Code = health.CodeDatabaseName
		}
		return
	}
	for _, flag := range n.Unregistered {
		names := n.meant(flag)
		if len(names) == 0 {
			continue
		}
		remedy := "restart " + f.node + " with --db " + shellword.Quote(names[0]+"="+flag.Path) + " instead, or pass that flag to lsnode setup there" +
			when(len(names) > 1, "; %d databases have that file name, so first check their paths with lsnode status on the primary", len(names)) +
			"; if " + flag.Name + " is a new database, create it on the primary first"
		f.add(health.KindDatabase, false, remedy,
			"%s on %s is not a replica: --db names it %s, but the cluster's database with that file name is %s",
			flag.Path, f.node, flag.Name, names[0]).Code = health.CodeDatabaseName
	}
}

// NameChecker gathers a node's [Names]. It is safe for concurrent use.
type NameChecker struct {
	roles     *role.Roles
	onPrimary atomic.Pointer[map[string]string]
}

// NewNameChecker returns the NameChecker of a node.
func NewNameChecker(r *role.Roles) *NameChecker { return &NameChecker{roles: r} }

// Names returns the current facts. It does no I/O.
func (c *NameChecker) Names() (n Names) {
	cfg, databases, s := c.roles.Config, c.roles.Databases, c.roles.Cluster.State()
	if cfg.Witness || cfg.DBDir != "" { // no replica goes to the data directory
		return n
	}
	n.Unregistered = slices.DeleteFunc(databases.Registry.Configured(), func(db config.Database) bool {
		_, deleted := s.Deleted[db.Name]
		return s.IsRegistered(db.Name) || databases.Unregistered(db.Name) || deleted
	})
	if len(n.Unregistered) == 0 && !servesAsPrimary(cfg) {
		return n
	}
	n.Unconfigured = map[string]string{}
	for _, name := range cfg.Taken(s.Databases) {
		fallback := cfg.ReplicaPath(name, databases.Registry.File(name))
		path, assigned := databases.Registry.Lookup(name)
		if !assigned {
			path = fallback
		}
		if !databases.Explicit(name) && filepath.Dir(path) == filepath.Dir(fallback) {
			n.Unconfigured[name] = path
		}
	}
	if paths := c.onPrimary.Load(); paths != nil {
		n.OnPrimary = *paths
	}
	return n
}

// Run requests the primary's paths while this node's flags are suspicious, until ctx is done. The cluster state records
// only the extensions of the files.
func (c *NameChecker) Run(ctx context.Context) error {
	cluster, retry := c.roles.Cluster, backoff.Backoff{Min: pathsRetry, Max: pathsTTL}
	var due <-chan time.Time // nil if a request is due
	for epoch := uint64(0); ctx.Err() == nil; {
		changed, declared, began := cluster.Changed(), c.roles.Databases.Registry.Changed(), time.Now()
		primary, suspicious := cluster.State().Primary, c.Names().suspicious()
		backoff.Throttle(ctx, time.Since(began))
		switch {
		case !suspicious:
			c.onPrimary.Store(nil)
			due = nil
		case primary.Node == "" || primary.Node == cluster.Self():
		case due != nil && primary.Epoch == epoch:
		case c.fetchPaths(ctx, primary.Node):
			retry.Reset()
			due = time.After(pathsTTL)
		default:
			due = time.After(retry.Next())
		}
		epoch = primary.Epoch
		select {
		case <-changed:
		case <-declared:
		case <-due:
			due = nil
		case <-ctx.Done():
		}
	}
	return nil
}

// fetchPaths stores the primary's paths, and reports whether it has received them.
func (c *NameChecker) fetchPaths(ctx context.Context, primary string) bool {
	ctx, cancel := context.WithTimeout(ctx, pathsTimeout)
	defer cancel()
	var overview api.NodeOverview
	err := c.roles.Cluster.Call(ctx, primary, replication.MethodOverview, replication.OverviewRequest{}, &overview)
	if err != nil || overview.Role != api.RolePrimary { // a candidate may not list all its databases yet
		c.roles.Shared.Logger.Debug("cannot get the primary's database paths", "role", overview.Role, "error", err)
		return false
	}
	paths := make(map[string]string, len(overview.Databases))
	for _, db := range overview.Databases {
		paths[db.Name] = db.Path
	}
	c.onPrimary.Store(&paths)
	return true
}
