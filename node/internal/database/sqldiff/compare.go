package sqldiff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Options configures [Compare].
type Options struct {
	Limit int  // Maximum number of statements per table, and separately of comments about conflicting rows. The default is 100.
	Still bool // Set if no process writes to the current database. It is then read without locks.
	// Branch reconstructs the branch point: the last state that the quarantined copy and the current database
	// shared. It must write that state to a new database file, named by the path argument. It may take pages
	// from the file named by the now argument, which is a writable copy of the current database.
	//
	// If Branch returns false, the branch point is unknown, and the generated SQL does not update or delete
	// rows. If Branch is nil, the current database serves as the branch point.
	Branch func(now, path string) (known bool, err error)
	// Dir is the directory for temporary copies. It needs room for one copy of the database, or two if Branch
	// is set. The default is TMPDIR, or else /var/tmp, because /tmp may be in memory.
	Dir string
}

// Report summarizes the result of a comparison.
type Report struct {
	// Schema is the number of schema objects that differ, not counting those that only the cluster is known to
	// have changed.
	Schema   int
	Tables   []Table // tables that have differing rows or could not be compared
	Compared int     // number of tables that Compare tried to compare, including those that failed
}

// Table counts the rows of one table that differ between the quarantined copy and the cluster's current
// database. If the two databases' common ancestor is known, Table counts only rows that were changed in the
// quarantined copy.
type Table struct {
	Name    string
	Kept    int64 // rows only in the quarantined copy
	Now     int64 // rows only in the current database
	Changed int64
	LeftOut int64 // differing rows omitted because of Options.Limit
	// Conflicts counts the quarantined row changes that cannot be reapplied because they conflict with the
	// current database. Without a common ancestor of the table, conflicting edits cannot be recognized.
	// Conflicts then counts only the generated statements that were discarded, for example for violating a
	// constraint.
	Conflicts int64
	Err       error // why the comparison of this table is incomplete
}

// Equal reports whether the comparison was complete and found no differences.
func (r Report) Equal() bool { return r.Schema == 0 && len(r.Tables) == 0 }

// Compare writes the differences between two databases to out. It takes the path of the quarantined copy (kept)
// and the path of the current database (now). The quarantined copy must not change during the call. The package
// comment describes the output.
//
// A table that cannot be compared is listed in the report and does not affect the others. Compare returns an
// error if a database cannot be read or copied, Options.Branch fails, the trial run of the statements cannot be
// completed, out cannot be written, or ctx is done.
func Compare(ctx context.Context, kept, now string, out Out, o Options) (report Report, err error) {
	o.Limit = cmp.Or(o.Limit, 100)
	if o.Dir == "" && os.Getenv("TMPDIR") == "" {
		if info, err := os.Stat("/var/tmp"); err == nil && info.IsDir() {
			o.Dir = "/var/tmp"
		}
	}
	dir, err := os.MkdirTemp(o.Dir, "lsnode-compare-*")
	if err != nil {
		return report, fmt.Errorf("create temporary directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	scratch := filepath.Join(dir, "now.db")
	if err := copyDatabase(ctx, now, scratch, o.Still); err != nil {
		return report, err
	}
	c := &comparison{out: out, limit: o.Limit, taken: map[reference]bool{}}
	branch := scratch
	if o.Branch != nil {
		path := filepath.Join(dir, "branch.db")
		known, err := o.Branch(scratch, path)
		if err != nil {
			return report, err
		}
		if c.branchUnknown = !known; known {
			branch = path
		}
	}
	if err := c.read(ctx, kept, branch, scratch); err != nil {
		return report, err
	}
	if err := c.dryRun(ctx, scratch); err != nil {
		return report, err
	}
	return c.write()
}

// comparison is one run of [Compare].
type comparison struct {
	// The three compared databases: the quarantined copy (kept), the cluster's current database (now), and
	// their last common state (branch). If that state is unavailable, branch == now.
	kept, branch, now *side
	out               Out
	limit             int
	// branchUnknown is set if Options.Branch could not reconstruct the last common state of the quarantined
	// copy and the current database.
	branchUnknown bool

	schema   int
	compared int
	tables   []*Table
	notes    []string // comments about differences that no statement resolves
	steps    []*step
	// taken holds the keys that a restored row must not reference through a foreign key. Either the current
	// database uses the key for an unrelated row, or the insert of the key's own row was skipped.
	taken             map[reference]bool
	suspendedTriggers []object // triggers that the SQL drops and recreates
}

// read compares the schemas and rows of three database files: the quarantined copy (kept), the current database
// (now), and their last common state (branch).
func (c *comparison) read(ctx context.Context, kept, branch, now string) (err error) {
	if c.kept, err = openSide(ctx, kept, true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.kept.close()) }()
	if c.now, err = openSide(ctx, now, true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.now.close()) }()
	if c.branch = c.now; branch != now {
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
	c.compareSchemas()
	for _, name := range c.tableNames() {
		if err := c.compareTable(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// compareTable compares one table. It records any error in the table's result, and fails only if ctx is
// done.
func (c *comparison) compareTable(ctx context.Context, name string) error {
	t := &tableDiff{comparison: c, stats: &Table{Name: name}}
	t.stats.Err = t.run(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	c.compared++
	if f := t.stats; f.Err != nil || f.Kept+f.Now+f.Changed > 0 {
		c.tables = append(c.tables, f)
	}
	return nil
}

// note adds an SQL comment to the output.
func (c *comparison) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

var errNoKey = errors.New("no key identifies its rows on both sides")

func unreadable(side string, err error) error { return fmt.Errorf("read %s: %w", side, err) }
