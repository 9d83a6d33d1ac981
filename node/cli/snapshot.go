package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type snapshotCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" help:"Name of the database."`
	Timeout time.Duration `help:"How long it may take." default:"1h"`
}

// Run implements "lsnode snapshot". It prints the snapshot's TXID in the form that --txid accepts.
func (c *snapshotCmd) Run(a *app) error {
	var made api.Snapshotted
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		made, err = client.Snapshot(ctx, c.DB, c.Timeout)
		return err
	})
	if err != nil {
		return err
	}
	return c.show(a, made, func() error {
		a.messagef("%s is archived whole as of commit %s: restore it with --txid %s\n", c.DB, decimal(made.TXID),
			printable(made.TXID))
		_, err := fmt.Fprintln(a.out, made.TXID)
		return err
	})
}
