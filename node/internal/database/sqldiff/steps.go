package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mattn/go-sqlite3"
)

// Phases in which steps run. Deletes precede updates and inserts in order to free unique values. Objects
// that depend on tables are created last.
const (
	createTables = iota // tables
	deletes
	updates
	inserts
	createOthers // indexes, views, triggers
)

// step is a statement of the transaction.
type step struct {
	stats    *Table // the row's table; nil for a schema statement
	phase    int
	about    string
	sql      string
	fallback string                  // alternative to try if sql is rejected, or ""
	split    func() (string, string) // returns an equivalent DELETE and INSERT; may be nil
	row      reference
	parents  []reference // rows that this row references
}

// dropMisdirectedChildren turns a step into a comment if its row has a foreign key to a quarantined row
// whose key belongs to a different row in the current database. The step would attach its row to the wrong
// parent. The function repeats until it has covered all descendants.
func (c *comparison) dropMisdirectedChildren() {
	for before := -1; before != len(c.steps); {
		before = len(c.steps)
		c.steps = slices.DeleteFunc(c.steps, func(s *step) bool {
			if !slices.ContainsFunc(s.parents, func(r reference) bool { return c.taken[r] }) {
				return false
			}
			s.stats.Conflicts++
			if s.phase == inserts {
				c.taken[s.row] = true
			}
			c.note("not done, since it refers to a row whose key another one has now: %s;", s.sql)
			return true
		})
	}
}

// trial runs the steps on the scratch copy of the database, in a transaction that is never committed.
type trial struct {
	*comparison
	conn *sql.Conn
}

// dryRun runs the steps on the scratch copy and turns those that fail into comments, for example when
// another row now has a unique value.
func (c *comparison) dryRun(ctx context.Context, scratch string) (err error) {
	c.dropMisdirectedChildren()
	if len(c.steps) == 0 {
		return nil
	}
	slices.SortStableFunc(c.steps, func(a, b *step) int { return a.phase - b.phase })
	db, err := sql.Open("sqlite3", fileName(scratch, "_foreign_keys=0"))
	if err != nil {
		return fmt.Errorf("try the statements: %w", err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	t := &trial{comparison: c}
	if t.conn, err = db.Conn(ctx); err != nil {
		return fmt.Errorf("try the statements: %w", err)
	}
	defer func() { err = errors.Join(err, t.conn.Close()) }()
	if err := t.run(ctx); err != nil {
		return fmt.Errorf("try the statements: %w", err)
	}
	c.selectSuspendedTriggers()
	return nil
}

func (t *trial) run(ctx context.Context) error {
	if _, err := t.conn.ExecContext(ctx, "PRAGMA synchronous=OFF; BEGIN"); err != nil {
		return err
	}
	for _, o := range t.now.schema {
		// Drop all triggers. A trigger that maintains a virtual table may need a module that lsnode lacks.
		if o.kind != "trigger" {
			continue
		}
		if _, err := t.conn.ExecContext(ctx, "DROP TRIGGER "+identifier(o.name)); err != nil {
			return err
		}
	}
	before := t.orphans(ctx)
	var done []*step
	for at := createTables; at <= createOthers; at++ {
		these := slices.DeleteFunc(slices.Clone(t.steps), func(s *step) bool { return s.phase != at })
		these, err := t.runPhase(ctx, these)
		if err != nil {
			return err
		}
		done = append(done, these...)
	}
	t.steps = done
	if more := t.orphans(ctx) - before; more > 0 {
		t.note("%d rows will refer to rows that are not there: see PRAGMA foreign_key_check", more)
	}
	return nil
}

// orphans counts foreign key violations, or returns 0 if it cannot.
func (t *trial) orphans(ctx context.Context) (n int64) {
	if t.mayHaveForeignKeys() {
		// the count is only advisory
		_ = t.conn.QueryRowContext(ctx, "SELECT count(*) FROM pragma_foreign_key_check").Scan(&n)
	}
	return n
}

// mayHaveForeignKeys reports whether any definition in the current schema contains "references".
func (c *comparison) mayHaveForeignKeys() bool {
	return slices.ContainsFunc(c.now.schema, func(o object) bool { return strings.Contains(folded(o.sql), "references") })
}

// runPhase runs steps that may be reordered, and returns the successful ones in execution order. It retries
// failed steps after the others, which may have freed a unique value. When no step succeeds any more, it
// calls swap. If that fails too, it turns the remaining steps into comments.
func (t *trial) runPhase(ctx context.Context, steps []*step) (done []*step, err error) {
	for {
		var left []*step
		var why []error
		for _, s := range steps {
			rejected, err := t.do(ctx, s)
			if err != nil {
				return nil, err
			}
			if rejected == nil {
				done = append(done, s)
				continue
			}
			left, why = append(left, s), append(why, rejected)
		}
		switch {
		case len(left) == 0:
			return done, nil
		case len(left) < len(steps):
			steps = left
			continue
		}
		swapped, err := t.swap(ctx, left)
		if err != nil || swapped != nil {
			return append(done, swapped...), err
		}
		for i, s := range left {
			if s.stats != nil {
				s.stats.Conflicts++
			}
			t.note("not done, %s: %s;", why[i], s.sql)
		}
		return done, nil
	}
}

// do executes a step. If the database rejects it, do returns the reason as rejected and nothing has
// changed. A step that needs a function, collation or module that lsnode lacks is assumed to succeed.
func (t *trial) do(ctx context.Context, s *step) (rejected, err error) {
	if !safeToPrint(s.sql) {
		return errors.New("for a name with characters that can't be printed"), nil
	}
	for {
		_, err := t.conn.ExecContext(ctx, s.sql)
		var of sqlite3.Error
		switch {
		case err == nil || errors.As(err, &of) && missingExtension.MatchString(of.Error()):
			return nil, nil
		case !slices.Contains([]sqlite3.ErrNo{sqlite3.ErrConstraint, sqlite3.ErrError, sqlite3.ErrMismatch,
			sqlite3.ErrTooBig}, of.Code):
			return nil, err
		case s.fallback == "":
			return err, nil
		}
		s.sql, s.fallback = s.fallback, ""
	}
}

// missingExtension matches SQLite's errors for features that the application provides and lsnode does not.
var missingExtension = regexp.MustCompile("no such (module|function|collation)|unknown (function|tokenizer)")

// swap resolves updates that block each other by deleting all their rows and then reinserting them. If that
// fails too, it changes nothing and returns nil.
func (t *trial) swap(ctx context.Context, left []*step) (done []*step, err error) {
	var reinserts []*step
	for _, s := range left {
		if s.split == nil || !safeToPrint(s.sql) {
			return nil, nil
		}
		gone, made := s.split()
		done = append(done, &step{stats: s.stats, phase: s.phase, sql: gone})
		reinserts = append(reinserts, &step{stats: s.stats, phase: s.phase, sql: made})
	}
	done = append(done, reinserts...)
	if _, err := t.conn.ExecContext(ctx, "SAVEPOINT swap"); err != nil {
		return nil, err
	}
	for _, s := range done {
		rejected, err := t.do(ctx, s)
		if err != nil {
			return nil, err
		}
		if rejected != nil {
			_, err := t.conn.ExecContext(ctx, "ROLLBACK TO swap; RELEASE swap")
			return nil, err
		}
	}
	_, err = t.conn.ExecContext(ctx, "RELEASE swap")
	return done, err
}

// write writes the comments, then the steps as one transaction.
func (c *comparison) write() (Report, error) {
	report := Report{Schema: c.schema, Compared: c.compared}
	for _, note := range c.notes {
		c.out.Comment("%s", note)
	}
	for _, f := range c.tables {
		name := identifier(f.Name)
		if f.Err != nil {
			c.out.Comment("table %s could not be compared to its end: %v", name, f.Err)
		}
		if f.LeftOut > 0 {
			c.out.Comment("%d more rows of %s differ", f.LeftOut, name)
		}
		c.out.Comment("table %s: %d rows only in quarantine, %d only now, %d otherwise", name, f.Kept, f.Now, f.Changed)
		report.Tables = append(report.Tables, *f)
	}
	if len(c.steps) == 0 {
		return report, c.out.err()
	}
	if c.mayHaveForeignKeys() { // Disable foreign keys, so that a delete cannot cascade to rows of later commits.
		c.out.statement("PRAGMA foreign_keys=OFF")
	}
	c.out.statement("BEGIN IMMEDIATE")
	for _, o := range c.suspendedTriggers {
		c.out.statement("DROP TRIGGER " + identifier(o.name))
	}
	for _, s := range c.steps {
		if s.about != "" {
			c.out.Comment("%s", s.about)
		}
		c.out.statement(s.sql)
	}
	for _, o := range c.suspendedTriggers {
		c.out.statement(o.sql)
	}
	c.out.statement("COMMIT")
	return report, c.out.err()
}
