//go:build linux && cgo

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/sqldiff"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/walstream"
)

// quarantineCmd groups the commands for quarantined commits: commits that a node saved aside because the
// cluster continued without them, typically after a failover.
type quarantineCmd struct {
	List   quarantineListCmd   `cmd:"" help:"List quarantine entries."`
	Show   quarantineShowCmd   `cmd:"" help:"Print SQL that reapplies an entry's changes that the database lacks."`
	Export quarantineExportCmd `cmd:"" help:"Write the database to a file as it was on this node, with the entry's commits."`
	Drop   quarantineDropCmd   `cmd:"" help:"Delete an entry permanently."`
}

// quarantineFlags select the node whose quarantined commits a command works on. The node does not need to
// be running.
type quarantineFlags struct {
	DataDir string `help:"Data directory of the local node. Default: the one in /etc/lsnode/lsnode.yml, or /var/lib/lsnode." placeholder:"DIR"`
}

// AfterApply is a kong hook that fills in a default for --data-dir: the data directory of the node that is
// installed on this host, if there is one.
func (f *quarantineFlags) AfterApply(a *app) error {
	f.DataDir = cmp.Or(f.DataDir, a.installedDataDir())
	return nil
}

func (f *quarantineFlags) open() (quarantine.Dir, error) {
	if f.DataDir == "" {
		return quarantine.Dir{}, usagef("no local node found; pass --data-dir")
	}
	if _, err := os.Stat(f.DataDir); err != nil {
		return quarantine.Dir{}, fmt.Errorf("open quarantine: %w", err)
	}
	return quarantine.Of(f.DataDir), nil
}

// find opens the quarantine and returns the entry with the given ID or ID prefix.
func (f *quarantineFlags) find(id string) (quarantine.Dir, quarantine.Entry, error) {
	q, err := f.open()
	if err != nil {
		return q, quarantine.Entry{}, err
	}
	entry, err := q.Find(id)
	return q, entry, err
}

type quarantineListCmd struct {
	quarantineFlags
	jsonFlag
}

// Run implements "lsnode quarantine list".
func (c *quarantineListCmd) Run(a *app) error {
	q, err := c.open()
	if err != nil {
		return err
	}
	entries, err := q.List()
	if c.JSON {
		if entries == nil {
			entries = []quarantine.Entry{}
		}
		return errors.Join(a.printJSON(entries), err)
	}
	if len(entries) == 0 {
		a.messagef("nothing is in quarantine\n")
		return err
	}
	table := newTable(a.palette(a.out), "ID", "DATABASE", "NODE", "EPOCH", "AFTER", "TO", "COMMITS", "MADE")
	for _, e := range entries {
		table.row(e.ID, e.Database, e.Node, strconv.FormatUint(e.Epoch, 10), txidOf(e.From), txidOf(e.To), describeCommits(e),
			describeTimeRange(e))
	}
	if flushed := table.print(a.out); flushed != nil {
		return flushed
	}
	return err
}

// txidOf returns the TXID of a position string in decimal, or "-" if the string is invalid.
func txidOf(position string) string {
	pos, err := walstream.ParsePosition(position)
	if err != nil {
		return "-"
	}
	return strconv.FormatUint(uint64(pos.TXID), 10)
}

// describeCommits formats the number of commits that a node quarantined after a failover discarded them. An
// example is "5 (2 not captured)", which means that two of the five never reached lsnode's transaction log.
func describeCommits(e quarantine.Entry) string {
	text := strconv.FormatUint(e.Commits(), 10)
	if !e.Exact {
		text = "at least " + text
	}
	if e.Uncaptured > 0 {
		text += fmt.Sprintf(" (%d not captured)", e.Uncaptured)
	}
	return text
}

// describeTimeRange formats the period in which the commits of a quarantine entry were made, as far as it is
// known.
func describeTimeRange(e quarantine.Entry) string {
	first, last := e.Begun, e.Ended
	if e.Written.After(last) {
		last = e.Written
	}
	switch {
	case last.IsZero():
		return "before " + formatUTC(e.Found)
	case first.IsZero():
		return "until " + formatUTC(last)
	}
	return formatUTC(first) + " to " + formatUTC(last)
}

func formatUTC(t time.Time) string { return t.UTC().Format(time.RFC3339) }

type quarantineShowCmd struct {
	quarantineFlags
	jsonFlag
	ID    string `arg:"" name:"id" help:"Entry ID, or a prefix of it."`
	With  string `help:"Compare with this file. Default: this node's database." placeholder:"PATH"`
	Limit int    `help:"Maximum number of rows to show per table. Omitted rows are counted." default:"100" placeholder:"N"`
}

// Run implements "lsnode quarantine show". It compares the quarantined copy of a database with the current
// database, and changes neither. It reads the current database only through SQLite.
func (c *quarantineShowCmd) Run(a *app) (err error) {
	if c.Limit < 1 {
		return usagef("--limit %d: must be at least 1", c.Limit)
	}
	q, entry, err := c.find(c.ID)
	if err != nil {
		return err
	}
	with := cmp.Or(c.With, entry.Path)
	if with == "" {
		return usagef("the entry does not record the database's path; pass --with PATH")
	}
	var text strings.Builder
	out := sqlscript.NewWriter(a.out)
	if c.JSON {
		out = sqlscript.NewWriter(&text)
	}
	defer func() { err = errors.Join(err, out.Flush()) }()
	out.Comment("quarantine %s: database %s of node %s, epoch %d, after transaction %s to %s: %s commits, made %s",
		entry.ID, entry.Database, entry.Node, entry.Epoch, txidOf(entry.From), txidOf(entry.To), describeCommits(entry),
		describeTimeRange(entry))
	out.Comment("compared with the current state of %s. To reapply these changes, run on the primary: sqlite3 -bail PATH <FILE",
		with)
	known := false
	report, err := sqldiff.Compare(a.ctx, q.Copy(entry), with, out,
		sqldiff.Options{Limit: c.Limit, Branch: func(now, path string) (bool, error) {
			var err error
			if known, err = q.BranchPoint(a.ctx, entry, now, path); err != nil {
				out.Comment("%v", err)
			}
			if !known {
				out.Comment("The state before these commits is unknown, so changes cannot be attributed. " +
					"The statements only add rows, some of which may have been deleted deliberately since.")
			}
			return known, a.ctx.Err()
		}})
	if err != nil {
		return fmt.Errorf("compare %s with %s: %w", entry.ID, with, err)
	}
	if report.Equal() {
		out.Comment("no differences")
	}
	differ := quarantineDiff{ID: entry.ID, Database: entry.Database, With: with, Branch: known, Schema: report.Schema,
		Tables: []tableDiff{}}
	for _, t := range report.Tables {
		err = errors.Join(err, t.Err)
		differ.Tables = append(differ.Tables, tableDiff{t.Name, t.Kept, t.Now, t.Changed, t.LeftOut, t.Conflicts})
	}
	if !c.JSON {
		return err
	}
	err = errors.Join(err, out.Flush())
	differ.SQL = text.String()
	return errors.Join(a.printJSON(differ), err)
}

// quarantineDiff is the output of "quarantine show --json".
type quarantineDiff struct {
	ID       string `json:"id"`
	Database string `json:"database"`
	With     string `json:"with"` // the database file that the quarantined copy was compared with
	// Branch is true if lsnode could reconstruct the common ancestor of the two database files being compared.
	// Without that ancestor, it cannot tell in which file a row was changed. The generated SQL then only
	// inserts missing rows, and does not update or delete any.
	Branch bool        `json:"branch"`
	Schema int         `json:"schema"` // number of schema definitions that differ
	Tables []tableDiff `json:"tables"` // the tables whose rows differ or could not be compared
	SQL    string      `json:"sql"`    // statements that reapply the quarantined changes
}

// tableDiff counts the rows of one table that differ between two files: the current database, and a quarantined
// copy that preserves commits lost in a failover. If the common ancestor of the two is known, only rows that
// the lost commits changed are counted.
type tableDiff struct {
	Table string `json:"table"`
	// Kept is the number of rows that exist only in the quarantined copy of the database.
	Kept int64 `json:"kept"`
	// Now is the number of rows that exist only in the current database.
	Now     int64 `json:"now"`
	Changed int64 `json:"changed"`
	// LeftOut counts differing rows that --limit omits from the generated SQL.
	LeftOut int64 `json:"left_out"`
	// Conflicts counts the row changes that a failover lost and that cannot be reapplied, for example because
	// they would violate a constraint.
	//
	// A lost change also conflicts if the same row was edited after the failover. Detecting that case requires
	// a saved copy of the row from before the lost change.
	Conflicts int64 `json:"conflicts"`
}

type quarantineExportCmd struct {
	quarantineFlags
	jsonFlag
	ID    string `arg:"" name:"id" help:"Entry ID, or a prefix of it."`
	Out   string `name:"output" short:"o" help:"Output file." placeholder:"FILE" required:""`
	Force bool   `help:"Overwrite an existing file."`
}

// Run implements "lsnode quarantine export".
func (c *quarantineExportCmd) Run(a *app) error {
	q, entry, err := c.find(c.ID)
	if err != nil {
		return err
	}
	if err := q.Export(entry, c.Out, c.Force); err != nil {
		return err
	}
	return c.showMessage(a, map[string]string{"id": entry.ID, "database": entry.Database, "node": entry.Node, "path": c.Out},
		"Wrote %s, an ordinary database with the contents of %s as it was on %s.\n", c.Out, entry.Database, entry.Node)
}

type quarantineDropCmd struct {
	quarantineFlags
	jsonFlag
	ID  string `arg:"" name:"id" help:"Entry ID, or a prefix of it."`
	Yes bool   `help:"Don't ask."`
}

// Run implements "lsnode quarantine drop".
func (c *quarantineDropCmd) Run(a *app) error {
	q, entry, err := c.find(c.ID)
	if err != nil {
		return err
	}
	if !c.Yes {
		question := fmt.Sprintf("Permanently delete %s, the only copy of %s commits of %s?", entry.ID, describeCommits(entry),
			entry.Database)
		if err := a.confirm(question); err != nil {
			return fmt.Errorf("drop quarantine entry %s: %w", entry.ID, err)
		}
	}
	if err := q.Drop(entry); err != nil {
		return err
	}
	return c.showMessage(a, map[string]string{"id": entry.ID, "database": entry.Database, "node": entry.Node},
		"Deleted %s.\n", entry.ID)
}
