package cli

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/shell"
	"github.com/lsnode/lsnode/internal/sys/maxprocs"
	"github.com/lsnode/lsnode/walstream"
)

type sqlCmd struct {
	localFlags
	jsonFlag
	CSV         bool          `name:"csv" help:"Print rows as CSV with a header line and unaltered values."`
	Spreadsheet bool          `help:"Print rows as CSV for a spreadsheet: text such as =1+1 gets a leading apostrophe, so that it is not run as a formula."`
	ForeignKeys string        `help:"Enforce foreign keys: on or off. Default: on (unlike sqlite3), but DROP TABLE fails if it would change another table's rows." placeholder:"on|off"`
	Commit      enumValue     `help:"What a write waits for: ${enum}." enum:"majority,archive,no" default:"majority"`
	Time        time.Duration `help:"How long a transaction may run or be idle, at most 1h. Other writers wait for it. Default: 10s, and 2s between two statements." placeholder:"DURATION"`
	DB          string        `arg:"" name:"db" help:"Name of the database."`
	SQL         string        `arg:"" optional:"" name:"sql" help:"Statements to run. Default: read a script from standard input, or start an interactive shell on a terminal."`
}

// Run implements "lsnode sql".
func (c *sqlCmd) Run(a *app) error {
	format, err := c.format()
	if err != nil {
		return err
	}
	if c.ForeignKeys != "" && c.ForeignKeys != "on" && c.ForeignKeys != "off" {
		return usagef("--foreign-keys must be on or off, not %q", c.ForeignKeys)
	}
	if !walstream.ValidName(c.DB) {
		return usagef("%.60q is not a database name; pass the name first, as in: lsnode sql app \"SELECT 1\"", c.DB)
	}
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	session := shell.New(shell.Config{
		Client: client, Database: c.DB, Commit: string(c.Commit), Time: c.Time, ForeignKeys: c.ForeignKeys,
		Format: format, Out: a.out, Messages: a.err, Terminal: isTerminal(a.out),
		Advise: func(err error) error {
			return a.request(&c.localFlags, 0, func(context.Context) error { return err })
		},
	})
	pacing, stop := context.WithCancel(a.ctx)
	defer stop()
	go maxprocs.PaceGC(pacing) // A long script makes much garbage on a small heap.
	if c.SQL != "" || a.in == nil {
		return session.RunScript(a.ctx, strings.NewReader(c.SQL))
	}
	if in, ok := a.in.(*os.File); ok && isTerminal(in) && isTerminal(a.out) {
		return session.Interact(a.ctx, in)
	}
	return session.RunScript(a.ctx, a.in)
}

// format returns the output format that the flags select.
func (c *sqlCmd) format() (shell.Format, error) {
	switch {
	case c.JSON && (c.CSV || c.Spreadsheet):
		return 0, usagef("--json cannot be combined with --csv or --spreadsheet: pass only one of them")
	case c.JSON:
		return shell.JSON, nil
	case c.Spreadsheet:
		return shell.Spreadsheet, nil
	case c.CSV:
		return shell.CSV, nil
	}
	return shell.Table, nil
}
