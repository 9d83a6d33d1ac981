//go:build linux && cgo

package cli

import (
	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node"
)

type joinCmd struct {
	Peers           []string `help:"Addresses of cluster members; one reachable member is enough. dns:NAME:PORT uses all addresses of a name, and srv:NAME its SRV records." placeholder:"HOST:PORT"`
	BootstrapExpect int      `help:"If no cluster exists, bootstrap one once N nodes, including this one, are up. Start all with the same N and token." placeholder:"N" group:"Cluster membership and failover:"`
	Witness         bool     `help:"Vote without storing databases, as a small third host. A witness never becomes primary or counts as a replica." group:"Cluster membership and failover:"`
	nodeFlags
	Replace bool `help:"Move aside an existing file at a replica's path if it is not a replica of this cluster." group:"Databases:"`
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
	cfg.Peers, cfg.Replace, cfg.Expect, cfg.Witness = c.Peers, c.Replace, c.BootstrapExpect, c.Witness
	return cfg, nil
}

// Run implements "lsnode join".
func (c *joinCmd) Run(a *app, k *kong.Kong) error { return a.run(c.node, k.Model) }
