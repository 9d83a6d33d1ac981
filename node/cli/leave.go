package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type leaveCmd struct {
	localFlags
	jsonFlag
	Timeout time.Duration `help:"How long it may take." default:"30s"`
}

// Run implements "lsnode leave".
func (c *leaveCmd) Run(a *app) error {
	client, err := c.changer()
	if err != nil {
		return err
	}
	var st api.Status
	err = a.ask(&c.localFlags, c.Timeout, func(ctx context.Context) error {
		if st, err = client.Status(ctx); err != nil {
			return err
		}
		return client.Leave(ctx, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("leave the cluster: %w", err)
	}
	left := departed{Node: st.Node, Copies: copiesOf(st, "")}
	return c.show(a, left, func() error {
		a.tell("%s has left the cluster. Its copies stay read-only; to make one an ordinary database again:\n", st.Node)
		left.Copies.release(a)
		return nil
	})
}

// departed is what "leave --json" prints.
type departed struct {
	Node   string `json:"node"`
	Copies copies `json:"copies"`
}

// copies are files that stay where they were, read-only.
type copies []fileOf

// fileOf says where a database is on this node.
type fileOf struct {
	Database string `json:"database"`
	Path     string `json:"path"`
}

// copiesOf returns the files of one database, or of all if none is named.
func copiesOf(st api.Status, db string) copies {
	all := copies{}
	for _, d := range st.Databases {
		if db == "" || d.Name == db {
			all = append(all, fileOf{d.Name, d.Path})
		}
	}
	return all
}

// release tells how to make the copies ordinary databases.
func (all copies) release(a *app) {
	for _, c := range all {
		a.tell("  lsnode release %s\n", c.Path)
	}
}
