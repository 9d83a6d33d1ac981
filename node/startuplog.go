package node

import (
	"context"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/backoff"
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

// logWhenReady waits until the node is the primary, or a follower or witness that is ready. It then logs the
// URL of the status page. If the node is the only member and is not embedded, it also logs the command with
// which another host can join.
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

// settled reports whether this node is the primary, or a follower or witness that is ready. A primary
// counts even if the application has not created its databases yet.
func (n *Node) settled() bool {
	switch n.roles.Reported() {
	case api.Role(cluster.RolePrimary):
		return true
	case api.Role(cluster.RoleFollower), api.RoleWitness:
		return n.Ready() == nil
	}
	return false
}
