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
}

// Run implements "lsnode health". The answer is waited for for seconds only:
// whoever calls it, such as a container engine, asks again. A node that waits for an application
// to make its database is healthy: the application may be started only once it is.
func (c *healthCmd) Run(a *app) error {
	client, err := c.reader()
	if err != nil {
		return err
	}
	var said string
	var unmade []string
	err = a.ask(&c.localFlags, 0, func(ctx context.Context) (err error) {
		said, unmade, err = ready(ctx, client)
		return err
	})
	if err != nil {
		return fmt.Errorf("check health: %w", err)
	}
	answer := struct {
		Status string   `json:"status"`
		Unmade []string `json:"unmade,omitempty"`
	}{"ready", unmade}
	return c.showLine(a, answer, said)
}

// ready asks a node whether it serves its databases. unmade are those that it waits for an
// application to make, and for nothing else.
func ready(ctx context.Context, client *api.Client) (said string, unmade []string, err error) {
	err = client.Ready(ctx)
	if e := new(api.Error); errors.As(err, &e) && len(e.Unmade) > 0 {
		return "ready, " + e.Message, e.Unmade, nil
	}
	return "ready", nil, err
}
