package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

type unregisterCmd struct {
	localFlags
	jsonFlag
	DB      string        `arg:"" name:"db" help:"Name of the database."`
	Delete  bool          `help:"Also remove its replicas, change logs and quarantine entries from all hosts. The archive keeps it for the retention period. The name can be reused immediately."`
	Yes     bool          `help:"Do not ask for confirmation of --delete."`
	Timeout time.Duration `help:"How long to wait." default:"30s"`
}

// Run implements "lsnode unregister".
func (c *unregisterCmd) Run(a *app) error {
	if c.Delete {
		return c.delete(a)
	}
	var st api.Status
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		if st, err = client.Status(ctx); err != nil {
			return err
		}
		return client.Unregister(ctx, c.DB, c.Timeout)
	})
	if err != nil {
		return fmt.Errorf("unregister %s: %w", c.DB, err)
	}
	left := replicaFilesOf(st, c.DB)
	return c.show(a, map[string]any{"database": c.DB, "copies": left}, func() error {
		if len(left) == 0 { // this node is a witness, or a recovery has skipped the database
			a.messagef("%s is no longer replicated. Any replica stays read-only until you run lsnode release on it.\n", c.DB)
		} else {
			a.messagef("%s is no longer replicated. Its files stay read-only on all nodes; "+
				"to make one an ordinary database again, run:\n", c.DB)
			left.printReleaseCommands(a)
		}
		if st.Archive.State == api.ArchiveFailing {
			a.messagef("Warning: the archive is failing, so it may lack the last commits.\n")
		}
		if st.Archive.URL != "" {
			a.messagef("The archive keeps the database indefinitely. To remove it there and on all hosts, run:\n"+
				"  lsnode unregister %s\n", shellword.Arguments(c.DB, "--delete"))
		}
		return nil
	})
}

// delete implements "lsnode unregister --delete".
func (c *unregisterCmd) delete(a *app) error {
	if !c.Yes {
		if err := a.confirm(fmt.Sprintf("Delete %s from all hosts? Only a backup or the archive can bring it back.",
			printable(c.DB))); err != nil {
			return fmt.Errorf("delete %s: %w", c.DB, err)
		}
	}
	var done api.Deleted
	err := a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		done, err = client.Delete(ctx, c.DB, c.Timeout)
		return err
	})
	if err != nil {
		return err
	}
	return c.show(a, done, func() error {
		a.messagef("%s is deleted, and its name can be used again.\n", c.DB)
		if len(done.Pending) > 0 {
			a.messagef("Not removed yet from %s. A node removes it before it becomes ready.\n", strings.Join(done.Pending, ", "))
		}
		if done.Warning != "" {
			a.messagef("Warning: %s.\n", printable(done.Warning))
		}
		for _, f := range done.Kept {
			a.messagef("%s on %s is not the replica and was left alone; remove it yourself.\n", printable(f.Path), f.Node)
		}
		if id, err := walstream.ParseTXID(done.Incarnation); err == nil && done.Archived {
			a.messagef("The archive keeps it for the retention period. Until then, this command gets it back:\n"+
				"  lsnode restore %s\n", shellword.Arguments(c.DB, fmt.Sprintf("--incarnation %d -o FILE", id)))
		} else {
			a.messagef("No archive is known to have it.\n")
		}
		return nil
	})
}
