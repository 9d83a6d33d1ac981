//go:build linux && cgo

package cli

import (
	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node"
)

type joinCmd struct {
	Peers           []string `help:"Nodes of the cluster. One that answers is enough. dns:NAME:PORT stands for every address of a name, srv:NAME for its SRV records." placeholder:"HOST:PORT"`
	BootstrapExpect int      `help:"If no peer knows a cluster, begin one together with the others, once N nodes are there, this one included. Start all N alike, with one token: exactly one cluster comes out." placeholder:"N" group:"Between the nodes:"`
	Witness         bool     `help:"Vote and keep no databases: for a small third machine beside two hosts that have them. A witness is never primary, and never counts as a copy." group:"Role:"`
	nodeFlags
	Replace bool `help:"If a file lies where a copy is to be, and is not this cluster's copy, put that file aside." group:"Files:"`
}

// node builds the node configuration from the flags.
func (c *joinCmd) node(a *app) (node.Config, error) {
	cfg, err := c.config(a)
	if err != nil {
		return cfg, err
	}
	if len(c.Peers) == 0 {
		return cfg,
			usagef("join a cluster: no node of it is named: give --peers HOST:PORT, with the address of any of its nodes")
	}
	cfg.Peers, cfg.Replace, cfg.Expect, cfg.Witness = c.Peers, c.Replace, c.BootstrapExpect, c.Witness
	return cfg, nil
}

// Run implements "lsnode join".
func (c *joinCmd) Run(a *app, k *kong.Kong) error { return a.run(c.node, k.Model) }
