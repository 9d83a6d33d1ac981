package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
)

type leaveCmd struct {
	localFlags
	jsonFlag
	Timeout time.Duration `help:"How long to wait." default:"30s"`
}

// Run implements "lsnode leave".
func (c *leaveCmd) Run(a *app) error {
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	var st api.Status
	err = a.request(&c.localFlags, c.Timeout, func(ctx context.Context) error {
		if st, err = client.Status(ctx); err != nil {
			return err
		}
		return client.Leave(ctx, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("leave the cluster: %w", a.mayContinue(err))
	}
	left := leaveResultOf(st)
	return c.show(a, left, func() error {
		a.messagef("%s has left the cluster. Its replicas stay read-only; to make one an ordinary database again, run:\n",
			st.Node)
		left.Copies.printReleaseCommands(a)
		if len(left.LocalFiles) > 0 {
			a.messagef("These files are not replicas, so their rows may exist only on this host:\n  %s\n", strings.Join(left.LocalFiles, "\n  "))
		}
		return nil
	})
}

// leaveResult is the output of "leave --json".
type leaveResult struct {
	Node       string       `json:"node"`
	Copies     replicaFiles `json:"copies"`
	LocalFiles []string     `json:"local_files,omitempty"`
}

// leaveResultOf separates a node's replicas from its other files.
func leaveResultOf(st api.Status) leaveResult {
	left := leaveResult{Node: st.Node, Copies: replicaFiles{}, LocalFiles: slices.Clone(st.LocalFiles)}
	for _, d := range st.Databases {
		switch {
		case slices.Contains(st.LocalFiles, d.Path):
		case d.State == api.StateRefused && d.SizeBytes == 0: // The size comes from the transaction log.
			left.LocalFiles = append(left.LocalFiles, cmp.Or(d.Path, d.Name))
		default:
			left.Copies = append(left.Copies, databaseFile{d.Name, d.Path})
		}
	}
	return left
}

// replicaFiles lists the files that remain on a node, read-only, after their replication ends.
type replicaFiles []databaseFile

// databaseFile is the name of a database and its path on a node.
type databaseFile struct {
	Database string `json:"database"`
	Path     string `json:"path"`
}

// replicaFilesOf returns the file of database db, if the node has one.
func replicaFilesOf(st api.Status, db string) replicaFiles {
	all := replicaFiles{}
	for _, d := range st.Databases {
		if d.Name == db {
			all = append(all, databaseFile{d.Name, d.Path})
		}
	}
	return all
}

// printReleaseCommands prints, for each file, the command that turns it into an ordinary database.
func (all replicaFiles) printReleaseCommands(a *app) {
	for _, c := range all {
		a.messagef("  lsnode release %s\n", shellword.Quote(c.Path))
	}
}
