package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type removeCmd struct {
	localFlags
	jsonFlag
	Node    string        `arg:"" help:"Name or ID of the node."`
	Force   bool          `help:"Remove the node without confirmation, even if it is a live voter." aliases:"yes"`
	Timeout time.Duration `help:"How long to wait." default:"30s"`
}

// Run implements "lsnode remove".
func (c *removeCmd) Run(a *app) error {
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	remove := client.Remove
	if c.Force {
		remove = client.ForceRemove
	} else if asked, err := c.confirmIfLiveVoter(a, client); err != nil {
		return fmt.Errorf("remove node %s: %w", c.Node, err)
	} else if asked {
		remove = client.ForceRemove
	}
	err = a.request(&c.localFlags, c.Timeout, func(ctx context.Context) error { return remove(ctx, c.Node, c.Timeout) })
	if err != nil {
		return fmt.Errorf("remove node %s: %w", c.Node, err)
	}
	return c.showMessage(a, map[string]string{"node": c.Node},
		"%s is no longer a member. Its replicas stay read-only until you run \"lsnode release PATH\" on its host.\n", c.Node)
}

// confirmIfLiveVoter asks the user for confirmation if the node to remove is a live voter. It reports
// whether it asked, and returns an error if the user declined.
func (c *removeCmd) confirmIfLiveVoter(a *app, client *api.Client) (asked bool, err error) {
	st, err := requestValue(a, &c.localFlags, c.Timeout, client.Status)
	if err != nil {
		return false, err
	}
	for _, n := range st.Nodes {
		if (n.Name == c.Node || n.ID == c.Node) && n.Alive && n.Voter {
			return true, a.confirmWith("--force",
				fmt.Sprintf("%s is a live voter; lsnode leave on its host removes it cleanly. Remove it anyway?",
					n.Name))
		}
	}
	return false, nil
}
