package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type syncCmd struct {
	localFlags
	jsonFlag
	DB       string        `arg:"" name:"db" help:"Name of the database."`
	Archived bool          `help:"Also wait until at least one archive destination has the commits. Useful with a single host."`
	Timeout  time.Duration `help:"How long to wait." default:"5s"`
}

// Run implements "lsnode sync". Without --json it prints only the bookmark that identifies the last synced
// commit, for use in scripts.
func (c *syncCmd) Run(a *app) error {
	client, err := c.readClient()
	if err != nil {
		return err
	}
	syncDB := client.Sync
	if c.Archived {
		syncDB = client.SyncArchived
	}
	synced, err := requestValue(a, &c.localFlags, c.Timeout, func(ctx context.Context) (api.Synced, error) {
		return syncDB(ctx, c.DB, c.Timeout)
	})
	if c.Archived && timedOut(err) {
		return fmt.Errorf("%w; lsnode keeps trying, so check lsnode status, or repeat the command with a longer --timeout", err)
	}
	if err != nil {
		return err
	}
	return c.showLine(a, synced, synced.Bookmark)
}
