package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type unregisterCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" help:"Name of the database."`
	Timeout time.Duration `help:"How long to wait." default:"30s"`
}

// Run implements "lsnode unregister".
func (c *unregisterCmd) Run(a *app) error {
	var st api.Status
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		if st, err = client.Status(ctx); err != nil {
			return err
		}
		return client.Unregister(ctx, c.DB, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("unregister %s: %w", c.DB, err)
	}
	left := replicaFilesOf(st, c.DB)
	return c.show(a, map[string]any{"database": c.DB, "copies": left}, func() error {
		a.messagef("%s is no longer replicated. Its files stay read-only on all nodes; "+
			"to make one an ordinary database again, run:\n",
			c.DB)
		left.printReleaseCommands(a)
		return nil
	})
}
