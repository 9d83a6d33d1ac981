//go:build linux && cgo

package cli

import (
	"net"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/node"
)

// peerFlags are the flags that "join" and "setup" have, but "run" lacks.
type peerFlags struct {
	Peers           []string `help:"Addresses of cluster members; one reachable member is enough. The default port is 7400. dns:NAME:PORT uses all addresses of a name, and srv:NAME its SRV records." placeholder:"HOST[:PORT]"`
	BootstrapExpect int      `help:"If no cluster exists, bootstrap one once N nodes, including this one, are up. Start all with the same N and token." placeholder:"N" group:"Cluster membership and failover:"`
	Witness         bool     `help:"Vote without storing databases, as a small third host. A witness never becomes primary or counts as a replica." group:"Cluster membership and failover:"`
}

type joinCmd struct {
	peerFlags
	nodeFlags
	AdoptArchive bool     `help:"With --bootstrap-expect, take the archive and its databases from a lost cluster, even without its token. A member ignores this flag." group:"Backup:"`
	SkipDatabase []string `help:"With --bootstrap-expect, do not restore this database from a lost cluster's archive. It then counts as unregistered. May be repeated." placeholder:"NAME" group:"Backup:"`
	Replace      bool     `help:"Move aside an existing file at a replica's path if it is not a replica of this cluster." group:"Databases:"`
}

// node builds the node configuration from the flags.
func (c *joinCmd) node(a *app) (node.Config, error) {
	cfg, err := c.config(a)
	if err != nil {
		return cfg, err
	}
	if len(c.Peers) == 0 {
		return cfg,
			usagef("join needs --peers HOST:PORT, the address of any cluster member")
	}
	cfg.Peers, cfg.Replace, cfg.Expect, cfg.Witness = c.peers(), c.Replace, c.BootstrapExpect, c.Witness
	if c.AdoptArchive && c.BootstrapExpect > 0 {
		cluster, _ := identity.ClusterOf(cfg.DataDir) // the node reports an unreadable data directory
		cfg.Adopt = cluster == ""
	}
	if c.BootstrapExpect > 0 && cfg.Archive != "" { // otherwise the node restores nothing
		cfg.SkipDatabases = c.SkipDatabase
	}
	return cfg, nil
}

// peers returns --peers without surrounding spaces, and with the default port where there is none.
func (c *peerFlags) peers() (all []string) {
	for _, peer := range c.Peers {
		peer = strings.TrimSpace(peer)
		host, dns := strings.CutPrefix(peer, "dns:")
		host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		isName := strings.Trim(host, "0123456789") != "" && !strings.Contains(host, ":") // a number is a port without a host
		if isName || net.ParseIP(host) != nil {
			if peer = net.JoinHostPort(host, "7400"); dns {
				peer = "dns:" + peer
			}
		}
		all = append(all, peer)
	}
	return all
}

// Run implements "lsnode join".
func (c *joinCmd) Run(a *app, k *kong.Kong) error { return a.run(c.node, k.Model) }
