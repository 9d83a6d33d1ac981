package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type acceptCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" optional:"" name:"db" help:"Name of the database. Default: all."`
	Timeout time.Duration `help:"How long to wait." default:"1m"`
}

// Run implements "lsnode accept".
func (c *acceptCmd) Run(a *app) error {
	var done api.Accepted
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		done, err = client.Accept(ctx, c.DB, c.Timeout)
		return err
	})
	if err != nil {
		return fmt.Errorf("accept: %w", err)
	}
	var accepted []string
	if len(done.Databases) > 0 {
		accepted = append(accepted, "the current content of "+printable(strings.Join(done.Databases, ", ")))
	}
	if len(done.Malformed) > 0 {
		accepted = append(accepted, "the malformed structure of "+printable(strings.Join(done.Malformed, ", "))+" on this node")
	}
	if done.Local {
		accepted = append(accepted, "that "+printable(c.DB)+" is only on this host, until its file changes")
	}
	if done.Hook {
		accepted = append(accepted, "the failure of --on-promote")
	}
	if done.Writes {
		accepted = append(accepted, "the failed write requests")
	}
	if len(accepted) == 0 {
		return c.showMessage(a, done, "This node has nothing to accept. If a problem names another node, run the command there. "+
			"To accept a backup in --db-dir, pass its name.\n")
	}
	return c.showMessage(a, done, "Accepted %s.\n", strings.Join(accepted, ", and "))
}
