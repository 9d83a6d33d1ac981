package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/lsnode/lsnode/node/api"
)

type changesCmd struct {
	localFlags
	archiveFlags
	Database string   `arg:"" help:"Name of the database. With --to, also the URL of an archived database or of a Litestream v0.5 replica." placeholder:"NAME"`
	Table    []string `help:"Show only rows of this table; repeatable." placeholder:"TABLE" sep:"none"`
	From     string   `help:"Start after this bookmark or change ID, or use 'start' to get all rows first. Default: new changes only. With --to, a time such as 2d or yesterday." placeholder:"BOOKMARK"`
	To       string   `help:"Show the net changes between the time --from and this time, using only the archive, and exit. Accepts 'now' or a time as for restore." placeholder:"TIME"`
	Each     bool     `help:"Replay the archive from the time --from, and show the changes of each restore point with its time and transaction."`
	Summary  bool     `help:"Like --each, but show only each table's largest changes, the schema changes, and commands to undo them."`
	JSON     bool     `name:"json" help:"Print each change as a line of JSON, or the summary as one JSON value."`
}

// Run implements "lsnode changes". Without --to it streams changes until it is interrupted, and reconnects
// if the node restarts. It fails if the node reports that the stream cannot continue.
func (c *changesCmd) Run(a *app) error {
	if c.Each || c.Summary {
		return c.replayArchive(a)
	}
	if c.To != "" {
		return c.diffArchive(a)
	}
	if !isChangeCursor(c.From) {
		return usagef("--from %q is not a bookmark or change ID; to see the changes since a time, "+
			"also pass --to now and --archive",
			c.From)
	}
	client, err := c.adminClient()
	if err != nil && len(nonEmptyURLs(c.Archive)) > 0 {
		return fmt.Errorf("%w; to read the archive instead of a node, pass --from TIME and --to TIME", err)
	}
	if err != nil {
		return err
	}
	since, out := c.From, c.newPrinter(a)
	return a.followStream(&c.localFlags, "changes of "+c.Database, func(received func()) error {
		err := client.Changes(a.ctx, c.Database, since, c.Table, func(change api.Change) error {
			received()
			since = change.ID
			switch change.Type {
			case "change": // Another kind of event follows the rows of a transaction or snapshot.
				return out.print(change)
			case "warning":
				err := out.flush()
				a.messagef("lsnode: warning: %s\n", describeChange(change.Type, change.Data))
				return err
			}
			return cmp.Or(out.print(change), out.flush())
		})
		err = cmp.Or(out.flush(), err)
		if answer := new(api.Error); errors.As(err, &answer) && answer.Code == http.StatusServiceUnavailable {
			// HTTP 503 is temporary, so the command should reconnect. Make the error look like a closed stream
			// by wrapping io.EOF. Use %s for the original error, because followStream gives up if it finds an
			// *api.Error in the chain.
			err = fmt.Errorf("%w: %s", io.EOF, err)
		}
		return err
	})
}
