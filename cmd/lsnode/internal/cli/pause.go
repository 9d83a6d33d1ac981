package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type pauseCmd struct {
	localFlags
	jsonFlag
	Timeout time.Duration `help:"How long to wait." default:"30s"`
}

// Run implements "lsnode pause".
func (c *pauseCmd) Run(a *app) error {
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) error {
		return client.Pause(ctx, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("pause failover: %w", err)
	}
	return c.showMessage(a, map[string]bool{"paused": true},
		"Failover is paused: if the primary fails, no other node takes over until you run lsnode resume.\n")
}

type resumeCmd struct {
	localFlags
	jsonFlag
	Timeout time.Duration `help:"How long to wait." default:"30s"`
}

// Run implements "lsnode resume".
func (c *resumeCmd) Run(a *app) error {
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) error {
		return client.Resume(ctx, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("resume failover: %w", err)
	}
	return c.showMessage(a, map[string]bool{"paused": false}, "Automatic failover is enabled.\n")
}
