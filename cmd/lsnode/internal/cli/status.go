package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type statusCmd struct {
	localFlags
	jsonFlag
	Watch interval `help:"Refresh every second, or at the given interval (--watch=5s), until interrupted. A terminal is redrawn; other output, including JSON lines, is written when the status changes."`
}

// Run implements "lsnode status".
func (c *statusCmd) Run(a *app) error {
	client, err := c.readClient()
	if err != nil {
		return err
	}
	get := func() (api.Status, error) {
		st, err := requestValue(a, &c.localFlags, 5*time.Second, func(ctx context.Context) (api.Status, error) {
			if c.Watch != 0 { // A host that has just failed must not delay the display of the failover.
				return client.Status(ctx)
			}
			return client.ClusterStatus(ctx, statusTimeout)
		})
		if err != nil {
			err = fmt.Errorf("get status: %w", err)
		}
		return st, err
	}
	if c.Watch != 0 {
		return a.watch(time.Duration(c.Watch), c.newView(a), get)
	}
	st, err := get()
	if err != nil {
		return err
	}
	return c.show(a, st, func() error {
		if isTerminal(a.out) { // Scripts may expect the cluster's ID in the first line.
			fmt.Fprint(a.out, headline(a.palette(a.out), st))
		}
		return writeStatus(a.out, a.palette(a.out), st)
	})
}
