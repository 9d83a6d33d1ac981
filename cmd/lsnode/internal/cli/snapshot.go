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
	NewDisk bool          `help:"Confirm that the archive's disk was replaced: archive all databases again to every destination that is empty. Mount all archive disks first."`
	Timeout time.Duration `help:"How long to wait." default:"1h"`
}

// Run implements "lsnode snapshot". It prints the snapshot's TXID in the form that --txid accepts.
func (c *snapshotCmd) Run(a *app) error {
	var made api.Snapshotted
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		defer newBar(a.err).showElapsed("Archiving a snapshot of " + c.DB)()
		snapshot := client.Snapshot
		if c.NewDisk {
			snapshot = client.SnapshotToNewDisk
		}
		made, err = snapshot(ctx, c.DB, c.Timeout)
		return err
	})
	if err != nil {
		return err
	}
	return c.show(a, made, func() error {
		for _, url := range made.Initialized {
			a.messagef("Started a new archive of all databases in %s.\n", printable(url))
		}
		if c.NewDisk && len(made.Initialized) == 0 {
			a.messagef("No destination was empty, so --new-disk had no effect.\n")
		}
		a.messagef("Archived a snapshot of %s at TXID %s (%s in hexadecimal); --txid accepts either form.\n", c.DB,
			decimal(made.TXID), printable(made.TXID))
		_, err := fmt.Fprintln(a.out, made.TXID)
		return err
	})
}
