package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type reseedCmd struct {
	localFlags
	jsonFlag
	Node    string        `arg:"" help:"Name of the follower."`
	Timeout time.Duration `help:"How long to wait." default:"10m"`
}

// Run implements "lsnode reseed".
func (c *reseedCmd) Run(a *app) error {
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) error {
		defer c.showProgress(ctx, client, newBar(a.err))()
		return client.Reseed(ctx, c.Node, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("reseed %s: %w", c.Node, err)
	}
	return c.showMessage(a, map[string]string{"node": c.Node}, "The replicas on %s are reseeded from the primary.\n", c.Node)
}

// reseedPollInterval is how often to poll the follower's progress.
const reseedPollInterval = 200 * time.Millisecond

// showProgress polls the follower in the background and draws its progress on the progress bar b. The returned
// function stops the polling and waits for it to finish.
func (c *reseedCmd) showProgress(ctx context.Context, client *api.Client, b *bar) (end func()) {
	if b.w == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer b.finish()
		for {
			if st, err := c.statusOf(ctx, client, c.Node); err == nil {
				if text := replicaProgressLine(st.Databases); text != "" {
					b.draw(text)
				}
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(reseedPollInterval):
			}
		}
	}()
	return func() { cancel(); <-done }
}

// statusOf returns the status of the named node, whose HTTP address it looks up through client.
func (f *localFlags) statusOf(ctx context.Context, client *api.Client, name string) (api.Status, error) {
	st, err := client.Status(ctx)
	if err != nil || st.Node == name {
		return st, err
	}
	for _, n := range st.Nodes {
		if n.Name == name && n.HTTP != "" {
			_, there, err := f.connectPeer(ctx, st.Cluster, n)
			return there, err
		}
	}
	return st, fmt.Errorf("query %s: %w", name, errNoEndpoints)
}

// errNoEndpoints indicates that a node's HTTP address is unknown.
var errNoEndpoints = errors.New("its HTTP address is unknown")
