//go:build linux && cgo

package cli

import (
	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node"
)

type runCmd struct {
	nodeFlags
	OrJoin       bool `help:"If the cluster that the archive belongs to is alive, join it. So one command is enough for all hosts, also for one whose disk was lost." group:"Archive:"`
	AdoptArchive bool `help:"Start a cluster with an archive that belongs to another one, or whose token is lost. Its databases are restored and go on in the new cluster. The old one can't write to it any more." group:"Archive:"`
	Replace      bool `help:"If a file lies where a database is to be restored, put that file aside." group:"Archive:"`
}

// node builds the node configuration from the flags.
func (c *runCmd) node(a *app) (node.Config, error) {
	cfg, err := c.config(a)
	cfg.Adopt, cfg.Replace, cfg.OrJoin = c.AdoptArchive, c.Replace, c.OrJoin
	return cfg, err
}

// Run implements "lsnode run".
func (c *runCmd) Run(a *app, k *kong.Kong) error { return a.run(c.node, k.Model) }
