package sqldiff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Options say how much is written, and what the two databases are.
type Options struct {
	Limit int  // rows written of each table; default 100
	Still bool // the database is written by nobody, as the kept copy is; default false
	// Branch makes the database of the point at which the two parted, as a new file
	// at path. now is a plain copy of the database, to take pages from. It returns
	// false if that point is not known: then rows are only added. Default: the
	// database now is that point.
	Branch func(now, path string) (known bool, err error)
	// Dir is where copies are while Compare runs: as much as the database, twice if
	// there is Branch. Default: TMPDIR, or else /var/tmp, since /tmp may be in memory.
	Dir string
}

// Report is what a comparison has found, in numbers.
type Report struct {
	Schema   int     // definitions that differ
	Tables   []Table // those with rows that differ, or that could not be compared
	Compared int     // tables that were compared
}

// Table counts the rows of one table that differ. Where the branch point is
// known, that is what the kept copy's commits did and the database has not.
type Table struct {
	Name      string
	Kept      int64 // rows that only the kept copy has
	Now       int64 // rows that only the database has
	Changed   int64
	LeftOut   int64 // of all these, how many were not written
	Conflicts int64 // of all these, how many are only told, since the database has something of its own there
	Err       error // why it could not be compared to its end
}

// Equal tells whether nothing differs and everything could be compared.
func (r Report) Equal() bool { return r.Schema == 0 && len(r.Tables) == 0 }

// Compare writes to out what the copy at kept, which nobody writes, has otherwise
// than the database at now: see the package. What can't be compared is said in
// the report, and keeps nothing else from being compared. Errors: a database
// can't be read or copied, or out can't be written, or ctx ends.
func Compare(ctx context.Context, kept, now string, out Out, o Options) (report Report, err error) {
	o.Limit = cmp.Or(o.Limit, 100)
	if o.Dir == "" && os.Getenv("TMPDIR") == "" {
		if info, err := os.Stat("/var/tmp"); err == nil && info.IsDir() {
			o.Dir = "/var/tmp"
		}
	}
	dir, err := os.MkdirTemp(o.Dir, "lsnode-compare-*")
	if err != nil {
		return report, fmt.Errorf("make room for copies: %w", err)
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
		if c.blind = !known; known {
			branch = path
		}
	}
	if err := c.read(ctx, kept, branch, scratch); err != nil {
		return report, err
	}
	if err := c.try(ctx, scratch); err != nil {
		return report, err
	}
	return c.write()
}

// comparison is one run of [Compare].
type comparison struct {
	kept, branch, now *side // branch is now where they are the same
	out               Out
	limit             int
	blind             bool // the branch point is not known

	schema   int
	compared int
	tables   []*Table
	notes    []string // comments on what no statement does
	steps    []*step
	taken    map[reference]bool // lost rows whose key another row has now
	resting  []object           // triggers that don't fire meanwhile
}

// read finds out what differs.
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
	c.definitions()
	for _, name := range c.names() {
		if err := c.one(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// one compares one table.
func (c *comparison) one(ctx context.Context, name string) error {
	t := &tableDiff{comparison: c, found: &Table{Name: name}}
	t.found.Err = t.run(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	c.compared++
	if f := t.found; f.Err != nil || f.Kept+f.Now+f.Changed > 0 {
		c.tables = append(c.tables, f)
	}
	return nil
}

// note adds a comment on something that no statement does.
func (c *comparison) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

var errNoKey = errors.New("nothing tells its rows apart on both sides")

func unreadable(side string, err error) error { return fmt.Errorf("read %s: %w", side, err) }
