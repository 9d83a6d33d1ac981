package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type removeCmd struct {
	localFlags
	jsonFlag
	Nodes   []string      `arg:"" name:"node" help:"Names or IDs of the nodes."`
	Force   bool          `help:"Remove the nodes without confirmation, even live voters." aliases:"yes"`
	Timeout time.Duration `help:"How long to wait for each node." default:"30s"`
}

// removeResult is the output of "remove --json".
type removeResult struct {
	Node  string   `json:"node"`  // the first node that was removed
	Nodes []string `json:"nodes"` // all nodes that were removed
}

// Run implements "lsnode remove". If the cluster rejects the removal of one node, it continues with the next.
func (c *removeCmd) Run(a *app) error {
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	var (
		removed []string
		errs    []error
	)
	for i, node := range c.Nodes {
		if slices.Contains(c.Nodes[:i], node) {
			continue
		}
		err := c.remove(a, client, node)
		if err == nil {
			removed = append(removed, node)
			continue
		}
		errs = append(errs, fmt.Errorf("remove node %s: %w", node, err))
		// Any other failure, such as a timeout or a declined confirmation, ends the command.
		answer, answered := errors.AsType[*api.Error](err)
		if rest := c.Nodes[i+1:]; len(rest) > 0 &&
			(!answered || answer.Code != http.StatusNotFound && answer.Code != http.StatusConflict) {
			errs = append(errs, fmt.Errorf("not removed either: %s", strings.Join(rest, ", ")))
			break
		}
	}
	if len(removed) > 0 {
		errs = append(errs, c.show(a, removeResult{Node: removed[0], Nodes: removed}, func() error {
			for _, node := range removed {
				a.messagef("%s is no longer a member. Its replicas stay read-only until you run \"lsnode release PATH\" "+
					"on its host.\n", node)
			}
			return nil
		}))
	}
	return errors.Join(errs...)
}

// remove removes one node.
func (c *removeCmd) remove(a *app, client *api.Client, node string) error {
	remove := client.Remove
	if c.Force {
		remove = client.ForceRemove
	} else if asked, err := c.confirmIfLiveVoter(a, client, node); err != nil {
		return err
	} else if asked {
		remove = client.ForceRemove
	}
	return a.request(&c.localFlags, c.Timeout, func(ctx context.Context) error { return a.mayContinue(remove(ctx, node, c.Timeout)) })
}

// confirmIfLiveVoter asks the user for confirmation if the node to remove is a live voter. It reports
// whether it asked, and returns an error if the user declined.
func (c *removeCmd) confirmIfLiveVoter(a *app, client *api.Client, node string) (asked bool, err error) {
	st, err := requestValue(a, &c.localFlags, c.Timeout, client.Status)
	if err != nil {
		return false, err
	}
	for _, n := range st.Nodes {
		if (n.Name == node || n.ID == node) && n.Alive && n.Voter {
			return true, a.confirmWith("--force",
				fmt.Sprintf("%s is a live voter; lsnode leave on its host removes it cleanly. Remove it anyway?",
					n.Name))
		}
	}
	return false, nil
}
