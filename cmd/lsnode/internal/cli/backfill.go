package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type backfillCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" help:"Name of the database."`
	Sink    string        `required:"" help:"Name of the sink, as in --changes-to." placeholder:"NAME"`
	Table   []string      `required:"" help:"Table to send again; repeatable." placeholder:"TABLE" sep:"none"`
	Timeout time.Duration `help:"How long to wait until the cluster has stored the request." default:"30s"`
}

// Run implements "lsnode backfill".
func (c *backfillCmd) Run(a *app) error {
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) error {
		return client.Backfill(ctx, c.DB, c.Sink, c.Table, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("backfill %s: %w", c.DB, err)
	}
	return c.show(a, map[string]any{"database": c.DB, "sink": c.Sink, "tables": c.Table}, func() error {
		a.messagef("started: %s will get all rows of %s, followed by a complete event\n", c.Sink, strings.Join(c.Table, ", "))
		return nil
	})
}
