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
	Timeout time.Duration `help:"How long to wait for it, an hour at most; it goes on then, and status shows when it was done." default:"1h"`
}

// Run implements "lsnode archive test".
func (c *archiveTestCmd) Run(a *app) error {
	var tested api.ArchiveTested
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		tested, err = client.TestArchive(ctx, c.DB, c.Timeout)
		return err
	})
	if err != nil {
		return err
	}
	return c.showLine(a, tested,
		fmt.Sprintf("%s can be restored up to commit %s: all of that was read and compared", c.DB, decimal(tested.TXID)))
}
