//go:build linux && cgo

package cli

import (
	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node"
)

type runCmd struct {
	nodeFlags
	OrJoin       bool     `help:"Join the archive's cluster if it is running. One command then suits every host, even one that lost its disk." group:"Backup:"`
	AdoptArchive bool     `help:"Take the archive from the cluster that uses it, whose backups then stop. An empty node restores it, even without the token. A member takes it back for its own cluster. Pass this flag for one start only." group:"Backup:"`
	SkipDatabase []string `help:"In a disaster recovery, do not restore this database, for example because its archive is damaged. It then counts as unregistered. May be repeated." placeholder:"NAME" group:"Backup:"`
	Replace      bool     `help:"Move aside an existing file where a database is to be restored." group:"Databases:"`
}

// node builds the node configuration from the flags.
func (c *runCmd) node(a *app) (node.Config, error) {
	cfg, err := c.config(a)
	cfg.SkipDatabases = c.SkipDatabase
	cfg.Adopt, cfg.Replace, cfg.OrJoin = c.AdoptArchive, c.Replace, c.OrJoin
	return cfg, err
}

// Run implements "lsnode run".
func (c *runCmd) Run(a *app, k *kong.Kong) error { return a.run(c.node, k.Model) }
