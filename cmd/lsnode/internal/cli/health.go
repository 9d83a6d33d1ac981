package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/node/api"
)

type healthCmd struct {
	localFlags
	jsonFlag
	Cluster bool `help:"Check all nodes and the archive instead. Prints one line per problem, and exits with status 1 if there is any, or if the check is incomplete. Waits up to 30s for a restart or switchover to end."`
}

// Run implements "lsnode health". It times out after a few seconds, because callers such as container engines
// retry.
//
// A node that is waiting for an application to create its database counts as healthy. Otherwise an
// orchestrator that starts the application only once the node is healthy would wait forever.
func (c *healthCmd) Run(a *app) error {
	client, err := c.readClient()
	if err != nil {
		return err
	}
	if c.Cluster {
		return c.checkCluster(a, client)
	}
	var summary string
	var unmade []string
	err = a.request(&c.localFlags, 0, func(ctx context.Context) (err error) {
		summary, unmade, err = checkReady(ctx, client)
		return err
	})
	if err != nil {
		return fmt.Errorf("check health: %w", err)
	}
	answer := struct {
		Status string   `json:"status"`
		Unmade []string `json:"unmade,omitempty"`
	}{"ready", unmade}
	return c.showLine(a, answer, summary)
}

// checkReady returns an error unless the node is ready to serve its databases. A node that is only waiting
// for applications to create databases counts as ready; the names of those databases are returned in
// unmade.
func checkReady(ctx context.Context, client *api.Client) (summary string, unmade []string, err error) {
	err = client.Ready(ctx)
	if e := new(api.Error); errors.As(err, &e) && len(e.Unmade) > 0 {
		return "ready, " + e.Message, e.Unmade, nil
	}
	return "ready", nil, err
}
