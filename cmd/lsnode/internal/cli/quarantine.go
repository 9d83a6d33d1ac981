//go:build linux && cgo

package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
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
	Limit *int   `help:"Show at most this many rows per table, and count the rest. Default: all rows." placeholder:"N"`
}

// Run implements "lsnode quarantine show". It compares the quarantined copy of a database with the current
// database, and changes neither. It reads the current database only through SQLite.
func (c *quarantineShowCmd) Run(a *app) error {
	if c.Limit != nil && *c.Limit < 1 {
		return usagef("--limit %d: must be at least 1", *c.Limit)
	}
	q, entry, err := c.find(c.ID)
	if err != nil {
		return err
	}
	if c.With = cmp.Or(c.With, entry.Path); c.With == "" {
		return usagef("the entry does not record the database's path; pass --with PATH")
	}
	if !c.JSON {
		differ, err := c.writeScript(a, q, entry, a.out)
		return cmp.Or(err, differ.incomplete)
	}
	// The script waits in a file, so that a failed comparison prints no JSON.
	script, err := os.CreateTemp(sqldiff.TempDir(), "lsnode-script-*")
	if err != nil {
		return fmt.Errorf("create temporary file: %w", err)
	}
	defer script.Close()
	if err := os.Remove(script.Name()); err != nil {
		return err
	}
	differ, err := c.writeScript(a, q, entry, io.NewOffsetWriter(script, 0))
	if err != nil {
		return err
	}
	return errors.Join(differ.print(a.out, script), differ.incomplete)
}

// writeScript writes the entry's SQL to w, and returns its summary.
func (c *quarantineShowCmd) writeScript(a *app, q quarantine.Dir, entry quarantine.Entry, w io.Writer) (differ quarantineDiff, err error) {
	differ = quarantineDiff{ID: entry.ID, Database: entry.Database, With: c.With, Tables: []tableDiff{}}
	out := sqlscript.NewWriter(w)
	defer func() { err = cmp.Or(err, out.Flush()) }()
	out.Comment("quarantine %s: database %s of node %s, epoch %d, after transaction %s to %s: %s commits, made %s",
		entry.ID, entry.Database, entry.Node, entry.Epoch, txidOf(entry.From), txidOf(entry.To), describeCommits(entry),
		describeTimeRange(entry))
	out.Comment("compared with the current state of %s. To reapply these changes, run on the primary: sqlite3 -bail PATH <FILE",
		c.With)
	o := sqldiff.Options{Branch: func(now, path string) (bool, error) {
		var err error
		if differ.Branch, err = q.BranchPoint(a.ctx, entry, now, path); err != nil {
			out.Comment("%v", err)
		}
		if !differ.Branch {
			out.Comment("The state before these commits is unknown, so changes cannot be attributed. " +
				"The statements only add rows, some of which may have been deleted deliberately since.")
		}
		return differ.Branch, a.ctx.Err()
	}}
	if c.Limit != nil {
		o.Limit = *c.Limit
	}
	report, err := sqldiff.Compare(a.ctx, q.Copy(entry), c.With, out, o)
	if err != nil {
		return differ, fmt.Errorf("compare %s with %s: %w", entry.ID, c.With, err)
	}
	if report.Equal() {
		out.Comment("no differences")
	}
	differ.Schema = report.Schema
	for _, t := range report.Tables {
		differ.incomplete = errors.Join(differ.incomplete, t.Err)
		differ.Tables = append(differ.Tables, tableDiff{t.Name, t.Kept, t.Now, t.Changed, t.LeftOut, t.Conflicts})
		if t.LeftOut > 0 { // The limit can also come from LSNODE_LIMIT or a configuration file.
			a.messagef("warning: --limit %d omits %s of table %s\n", o.Limit, pluralize(int(t.LeftOut), "row"), printable(t.Name))
		}
	}
	return differ, nil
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
	SQL    string      `json:"sql"`    // statements that reapply the quarantined changes; must be the last field

	incomplete error // why some tables could not be compared
}

// print writes d as JSON, with the text of script as its SQL. It holds only one line of the script in memory.
func (d quarantineDiff) print(w io.Writer, script io.Reader) error {
	const end = "\"\n}" // follows the text of the last field
	head, err := json.MarshalIndent(d, "", "  ")
	if err != nil {
		return err
	}
	out := bufio.NewWriter(w) // Flush returns the errors of the writes.
	out.Write(bytes.TrimSuffix(head, []byte(end)))
	for in := bufio.NewReader(script); err == nil; {
		var line string
		line, err = in.ReadString('\n')
		quoted, _ := json.Marshal(line) // A string always has an encoding.
		out.Write(quoted[1 : len(quoted)-1])
	}
	if !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the script from its temporary file: %w", err)
	}
	out.WriteString(end + "\n")
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write result: %w", err)
	}
	return nil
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
