package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type archiveTestCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" help:"Name of the database."`
	Timeout time.Duration `help:"How long to wait, at most 1h. The test continues after a timeout, and status shows its result." default:"1h"`
}

// Run implements "lsnode archive test".
func (c *archiveTestCmd) Run(a *app) error {
	var tested api.ArchiveTested
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		defer newBar(a.err).showElapsed("Testing a restore of " + c.DB)()
		tested, err = client.TestArchive(ctx, c.DB, c.Timeout)
		return err
	})
	if err != nil {
		return err
	}
	return c.showLine(a, tested,
		fmt.Sprintf("%s can be restored up to commit %s: the test restore succeeded", c.DB, decimal(tested.TXID)))
}
