//go:build linux && cgo

package cli

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

type registerCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" placeholder:"[NAME=]PATH" help:"Database file on the primary's host, and optionally its name in the cluster."`
	Timeout time.Duration `help:"How long to wait." default:"1m"`
}

// Help returns the detailed help text of the command.
func (registerCmd) Help() string {
	return `Other hosts store the replica in their data directory, or in --db-dir. If the application uses the database, ` +
		`add --db NAME=PATH on every host, and repeat --db for each file. Otherwise the application does not find it after a failover. ` +
		`lsnode replicates only databases, so copy the application's key files yourself.`
}

// Run implements "lsnode register": it prints the database's name.
func (c *registerCmd) Run(a *app) error {
	db, err := config.ParseDatabase(c.DB)
	if err != nil {
		return usageError{err}
	}
	if db.Path, err = filepath.Abs(db.Path); err != nil {
		return fmt.Errorf("register %s: %w", c.DB, err)
	}
	err = a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) error {
		return client.Register(ctx, db.Name, db.Path, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("register %s: %w", c.DB, err)
	}
	return c.showLine(a, databaseFile{db.Name, db.Path}, db.Name)
}
