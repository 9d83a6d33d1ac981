package demo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
)

// commitEventTimeout is how long to wait for a commit event.
const commitEventTimeout = 20 * time.Second

// showChangedTables reads a follower's event stream and prints the tables that a commit event names. The demo
// application commits on the primary without any knowledge of lsnode.
func (s *scenario) showChangedTables(ctx context.Context) error {
	primary, err := s.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	var node *testcluster.Node
	for _, n := range s.Nodes {
		if n != primary {
			node = n
		}
	}
	ctx, cancel := context.WithTimeout(ctx, commitEventTimeout)
	defer cancel()
	var tables []string
	errReceived := errors.New("heard")
	err = (&api.Client{Address: node.HTTP}).Events(ctx, -1, func(e events.Event) error {
		if e.Type == events.Commit && e.Tables != events.AnyTable && e.Commits > 0 {
			tables = e.Tables.Names()
			return errReceived
		}
		return nil
	})
	if err != errReceived {
		return fmt.Errorf("read commit events on %s: %w", node.Name, err)
	}
	if len(tables) == 0 {
		return fmt.Errorf("read commit events on %s: no event names a table", node.Name)
	}
	s.screen.logf("The event stream of %s reports which tables the commits changed: %s", node.Name, strings.Join(tables, ", "))
	return nil
}
