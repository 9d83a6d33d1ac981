package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

type waitCmd struct {
	localFlags
	jsonFlag
	DB       string        `arg:"" name:"db" help:"Name of the database."`
	Bookmark string        `arg:"" help:"Bookmark of the commit, as returned by another node."`
	Timeout  time.Duration `help:"How long to wait." default:"5s"`
}

// Run implements "lsnode wait".
func (c *waitCmd) Run(a *app) error {
	if _, err := walstream.ParseBookmark(c.Bookmark); err != nil {
		return usageError{err}
	}
	client, err := c.readClient()
	if err != nil {
		return err
	}
	reached, err := requestValue(a, &c.localFlags, c.Timeout, func(ctx context.Context) (api.Reached, error) {
		return client.Wait(ctx, c.DB, c.Bookmark, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("wait for %s: %w", c.DB, err)
	}
	return c.show(a, reached, func() error { return nil })
}
