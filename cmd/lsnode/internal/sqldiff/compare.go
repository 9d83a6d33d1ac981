package sqldiff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Options configures [Compare].
type Options struct {
	// Limit caps how many rows per table the generated SQL changes. It separately caps how many rows are listed
	// in SQL comments. The default is no limit.
	Limit int
	// The Branch callback rebuilds the common ancestor of the two compared databases: a quarantined copy and
	// the cluster's current database. The first argument names a scratch copy of the current database, and the
	// second names the file to create. The callback is required.
	//
	// The callback returns false if the ancestor is unknown. [Compare] then cannot tell which database changed
	// a row, so the generated SQL does not update or delete rows.
	Branch func(now, path string) (known bool, err error)
	// Dir is the directory for temporary copies. It needs room for the script, and for two copies of the
	// database. The default is [TempDir].
	Dir string
}

// Report summarizes the result of a comparison.
type Report struct {
	// Schema counts the tables, indexes and other schema objects that differ between the quarantined copy and
	// the current database. If their common ancestor is known, only the quarantined copy's changes count,
	// because only those need recovering.
	Schema   int
	Tables   []Table // tables that have differing rows or could not be compared
	Compared int     // number of tables that Compare tried to compare, including those that failed
}

// Table summarizes the differing rows of one table. If a common ancestor of the compared databases is known,
// changes made only in the current database do not count.
type Table struct {
	Name string
	// The Kept field counts rows that exist in the quarantined copy but not in the current database. If the two
	// have a known common ancestor, it excludes rows that the current database deleted and the copy left
	// unchanged.
	Kept    int64
	Now     int64 // rows only in the current database
	Changed int64
	LeftOut int64 // differing rows omitted because of Options.Limit
	// The Conflicts field counts row changes that a failover discarded and that cannot be reapplied. For
	// example, a change violates a constraint, or the current database has changed the same row. Competing
	// changes are detected only if the state before the failover is known.
	Conflicts int64
	Err       error // why the comparison of this table is incomplete
}

// Equal reports whether the comparison was complete and found no differences.
func (r Report) Equal() bool { return r.Schema == 0 && len(r.Tables) == 0 }

// Compare generates SQL that recovers commits discarded by a failover, and writes it to out. The first path
// names the quarantined copy of the database, which has those commits. That file must not change during the
// call. The second path names the current database. The package comment describes the output.
//
// If a single table cannot be compared, Compare lists it in the report and continues with the others. Other
// failures, such as an unreadable database, make it return an error.
func Compare(ctx context.Context, kept, now string, out *sqlscript.Writer, o Options) (report Report, err error) {
	dir, err := os.MkdirTemp(cmp.Or(o.Dir, TempDir()), "lsnode-compare-*")
	if err != nil {
		return report, fmt.Errorf("create temporary directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	scratch := filepath.Join(dir, "now.db")
	if err := copyDatabase(ctx, now, scratch); err != nil {
		return report, err
	}
	c := &comparison{out: out, limit: cmp.Or(o.Limit, math.MaxInt), diffs: map[string]*tableDiff{}}
	c.plan = openPlan(ctx, filepath.Join(dir, "plan.db"))
	defer c.plan.close()
	branch := filepath.Join(dir, "branch.db")
	known, err := o.Branch(scratch, branch)
	if err != nil {
		return report, err
	}
	c.branchUnknown = !known
	if c.kept, err = openSide(ctx, kept, true); err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, c.kept.close()) }()
	if err := c.read(ctx, branch, scratch); err != nil {
		return report, err
	}
	if err := c.dryRun(ctx, scratch); err != nil {
		return report, err
	}
	return c.write()
}

// TempDir returns the directory for large temporary files: TMPDIR, or else /var/tmp, because /tmp may be in memory.
func TempDir() string {
	if info, err := os.Stat("/var/tmp"); err == nil && info.IsDir() && os.Getenv("TMPDIR") == "" {
		return "/var/tmp"
	}
	return os.TempDir()
}

// comparison is one run of [Compare].
type comparison struct {
	// The three compared databases: the quarantined copy (kept), the cluster's current database (now), and
	// their last common state (branch). If that state is unavailable, branch == now.
	kept, branch, now *side
	out               *sqlscript.Writer
	limit             int
	// branchUnknown is set if the attempt to reconstruct the last shared state of the two compared databases
	// failed.
	branchUnknown bool

	schema   int
	compared int
	tables   []*Table
	plan     *plan
	// commentedRows is set if a differing row has a comment instead of a statement, even if it is no known conflict.
	commentedRows bool
	diffs         map[string]*tableDiff // by folded name
	orphanLimits  []orphanLimit
}

// The read method compares the schemas and rows of two diverged databases and their common ancestor.
func (c *comparison) read(ctx context.Context, branch, now string) (err error) {
	if c.now, err = openSide(ctx, now, true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.now.close()) }()
	if c.branch = c.now; !c.branchUnknown {
		if c.branch, err = openSide(ctx, branch, true); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.branch.close()) }()
	}
	for _, s := range []*side{c.kept, c.branch, c.now} {
		if s.schema, err = s.objects(ctx); err != nil {
			return err
		}
	}
	for _, s := range []*side{c.kept, c.now} {
		if s.foreignKeys, err = sqlscript.ReadForeignKeys(ctx, s.conn); err != nil {
			return err
		}
	}
	c.compareSchemas()
	for _, name := range c.tableNames() {
		if err := c.compareTable(ctx, name); err != nil {
			return err
		}
	}
	return c.followReferences(ctx)
}

// compareTable compares one table. It records any error in the table's result, and fails only if ctx is
// done or the plan cannot be stored.
func (c *comparison) compareTable(ctx context.Context, name string) error {
	t := &tableDiff{comparison: c, stats: &Table{Name: name}}
	c.plan.addTable(t)
	t.stats.Err = t.run(ctx)
	if !c.plan.usable() {
		return c.plan.err
	}
	c.compared++
	c.diffs[sqltext.Fold(name)] = t
	if t.differs() {
		c.tables = append(c.tables, t.stats)
	}
	return nil
}

// note adds an SQL comment about a difference that no statement resolves.
func (c *comparison) note(format string, args ...any) {
	c.plan.addNote(fmt.Sprintf(format, args...))
}

var errNoKey = errors.New("no key identifies its rows on both sides")

func unreadable(side string, err error) error { return fmt.Errorf("read %s: %w", side, err) }
