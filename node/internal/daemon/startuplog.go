package daemon

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

// logStartup logs whether this node resumes, joins a cluster or bootstraps one.
func (n *Node) logStartup() {
	switch {
	case !n.cluster.Fresh():
		n.log.Info("starting: this node resumes as a member of its cluster", "node", n.cfg.Name, "data_dir", n.cfg.DataDir)
	case len(n.cfg.Peers) > 0:
		n.log.Info("starting: this node joins a cluster", "node", n.cfg.Name, "peers", n.cfg.Peers, "data_dir", n.cfg.DataDir)
	default:
		n.log.Info("starting: this node bootstraps a new cluster", "node", n.cfg.Name, "data_dir", n.cfg.DataDir)
	}
}

// logWhenReady waits until the node is ready, and then logs the URL of the status page. If the node is the only member
// and is not embedded, it also logs the command with which another host can join.
func (n *Node) logWhenReady(ctx context.Context) error {
	for retry := new(backoff.Backoff); !n.settled(); {
		if !retry.Wait(ctx) {
			return nil
		}
	}
	page := n.http.browserAddress(n.cluster.Address())
	scheme := "http://"
	if n.cfg.HTTPCert != "" {
		scheme = "https://"
	}
	n.log.Info("ready", "node", n.cfg.Name, "role", n.roles.Reported(), "databases", len(n.databases.ClusterDatabases()),
		"page", scheme+page+"/")
	n.logReplicaPaths(ctx)
	s := n.cluster.State()
	if len(s.Nodes) != 1 || n.cfg.Embedded || ctx.Err() != nil {
		return nil
	}
	join := joinCommandLine{Address: n.cluster.Address(), HTTP: page, Databases: n.registry.Configured(), Config: &n.cfg,
		Free: n.http.portFree}
	n.log.Info("this is the only node; to replicate its databases to another host, copy the token file there and run the command",
		"token_file", filepath.Join(n.cfg.DataDir, secure.TokenFile), "command", join.String())
	return nil
}

// maxLoggedReplicas limits the lines of logReplicaPaths.
const maxLoggedReplicas = 8

// logReplicaPaths tells the operator of a follower where it keeps the replicas that no flag names, because the
// application probably expects them at the primary's path.
func (n *Node) logReplicaPaths(ctx context.Context) {
	unnamed := slices.DeleteFunc(slices.Clone(n.databases.All()), func(d *database.Database) bool {
		return !strings.HasPrefix(d.Path, filepath.Join(n.cfg.DataDir, "db")+"/") || n.registry.Explicit(d.Name)
	})
	if len(unnamed) == 0 || n.cfg.DBDir != "" || n.roles.Current() != cluster.RoleFollower {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var primary api.NodeOverview
	_ = n.cluster.Call(ctx, n.roles.Primary(), replication.MethodOverview, struct{}{}, &primary) // its paths are then unknown
	for _, d := range unnamed[:min(len(unnamed), maxLoggedReplicas)] {
		theirs := "unknown"
		if i := slices.IndexFunc(primary.Databases, func(db api.Database) bool { return db.Name == d.Name }); i >= 0 {
			theirs = primary.Databases[i].Path
		}
		n.log.Info("no --db names this database, so its replica is in the data directory; to keep it where the application "+
			"expects it, restart with --db NAME=PATH", "database", d.Name, "replica", d.Path, "path_on_primary", theirs)
	}
}

// settled reports whether this node is ready. A primary counts even if the application has not created its databases
// yet.
func (n *Node) settled() bool {
	switch n.roles.Reported() {
	case api.Role(cluster.RolePrimary):
		return readyOrUnmade(n.readiness.Ready())
	case api.Role(cluster.RoleFollower), api.RoleWitness:
		return n.readiness.Ready() == nil
	}
	return false
}
