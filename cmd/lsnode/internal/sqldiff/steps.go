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

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Phases in which the generated SQL statements run. Deletes precede updates and inserts in order to free
// unique values. Objects that depend on tables are created last.
const (
	createTables = iota
	deletes
	updates
	inserts
	createOthers // indexes, views, triggers
)

// step is one generated SQL statement.
type step struct {
	stats      *Table // counters of the table that the statement modifies; nil for a schema statement
	phase      int
	about      string
	sql        string
	match      string                  // the WHERE condition of an UPDATE or DELETE, or ""
	checked    bool                    // the script checks match before it changes any row
	untested   bool                    // the dry run lacks an extension that sql needs
	fallback   string                  // alternative to try if sql is rejected, or ""
	split      func() (string, string) // For an UPDATE, returns an equivalent DELETE and INSERT. May be nil.
	key        []any                   // the row's values in tableDiff.keyColumns
	leaves     []string                // for an UPDATE, the columns that certainly keep their values, which excludes generated ones
	dependents []dependent
	unrelated  bool // for an UPDATE, the two versions look like different rows; see idReuse
	skipped    bool // the statement has become a comment
	ran        bool // the statement has taken effect in the current attempt of the dry run
}

// standsIn reports whether the step only represents an existing parent; see [parentSearch].
func (s *step) standsIn() bool { return s.sql == "" }

func (s *step) changesExistingRow() bool { return s.phase == deletes || s.phase == updates }

func (c *comparison) removeSkippedSteps() {
	c.steps = slices.DeleteFunc(c.steps, func(s *step) bool { return s.skipped })
}

// trial runs the generated SQL statements on a temporary copy of the current database, in a transaction
// that is never committed.
type trial struct {
	*comparison
	conn *sql.Conn
}

// dryRun runs the generated SQL statements on a temporary copy of the current database. It turns statements
// that fail, for example on a UNIQUE constraint, into comments.
func (c *comparison) dryRun(ctx context.Context, scratch string) (err error) {
	c.removeSkippedSteps()
	if len(c.steps) == 0 {
		return nil
	}
	db, err := sql.Open("sqlite3", URI(scratch, "_foreign_keys=0"))
	if err != nil {
		return fmt.Errorf("test the statements: %w", err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	t := &trial{comparison: c}
	if t.conn, err = db.Conn(ctx); err != nil {
		return fmt.Errorf("test the statements: %w", err)
	}
	defer func() { err = errors.Join(err, t.conn.Close()) }()
	if err := t.run(ctx); err != nil {
		return fmt.Errorf("test the statements: %w", err)
	}
	return nil
}

func (t *trial) run(ctx context.Context) error {
	if _, err := t.conn.ExecContext(ctx, "PRAGMA synchronous=OFF; BEGIN"); err != nil {
		return err
	}
	for _, o := range t.now.schema {
		// The generated SQL is tested here on a scratch copy of the database. Drop that copy's triggers,
		// because a trigger that maintains a virtual table may need an SQLite module that lsnode lacks.
		if o.Kind != "trigger" {
			continue
		}
		if _, err := t.conn.ExecContext(ctx, "DROP TRIGGER "+sqltext.QuoteName(o.Name)); err != nil {
			return err
		}
	}
	before := t.orphans(ctx)
	keys, err := t.settle(ctx)
	if err != nil {
		return err
	}
	if more := t.orphans(ctx) - before; more > 0 {
		t.note("%d rows will refer to missing rows; see PRAGMA foreign_key_check", more)
	}
	return t.limitOrphans(ctx, keys)
}

// settle leaves the steps that succeed in t.steps, in their order of execution, and returns the foreign keys. If a rejected
// step takes along a step that has already run, settle starts again without both.
func (t *trial) settle(ctx context.Context) ([]sqlscript.ForeignKey, error) {
	if _, err := t.conn.ExecContext(ctx, "SAVEPOINT attempt"); err != nil {
		return nil, err
	}
	for {
		done, keys, err := t.attempt(ctx)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(t.steps, func(s *step) bool { return s.ran && s.skipped }) {
			t.steps = done
			return keys, nil
		}
		if _, err := t.conn.ExecContext(ctx, "ROLLBACK TO attempt"); err != nil {
			return nil, err
		}
		t.removeSkippedSteps()
		for _, s := range t.steps {
			s.ran = false
		}
	}
}

// attempt runs all phases once.
func (t *trial) attempt(ctx context.Context) (done []*step, keys []sqlscript.ForeignKey, err error) {
	if done, err = t.runPhase(ctx, t.stepsOf(createTables, nil)); err != nil {
		return nil, nil, err
	}
	if keys, err = sqlscript.ReadForeignKeys(ctx, t.conn); err != nil {
		return nil, nil, err
	}
	for at := deletes; at <= createOthers; at++ {
		these, err := t.runPhase(ctx, t.stepsOf(at, keys))
		if err != nil {
			return nil, nil, err
		}
		done = append(done, these...)
	}
	return done, keys, nil
}

// orphans counts foreign key violations, or returns 0 if it cannot.
func (t *trial) orphans(ctx context.Context) (n int64) {
	if t.mayHaveForeignKeys() {
		// Ignore errors, because the count is used only for a warning.
		_ = t.conn.QueryRowContext(ctx, "SELECT count(*) FROM pragma_foreign_key_check").Scan(&n)
	}
	return n
}

// mayHaveForeignKeys reports whether any definition in the current schema contains "references".
func (c *comparison) mayHaveForeignKeys() bool {
	return slices.ContainsFunc(c.now.schema, func(o object) bool { return strings.Contains(sqltext.Fold(o.SQL), "references") })
}

// runPhase runs SQL statements whose order may change, and returns the successful ones in execution order.
//
// A statement can violate a UNIQUE constraint until another statement changes the conflicting row. So runPhase
// retries the failed statements for as long as some of them succeed. As a last resort, it tries to split the
// remaining updates into deletes and inserts (see swap). Statements that still fail become SQL comments.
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
				s.ran = true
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
			t.skip(s, why[i].Error())
		}
		return done, nil
	}
}

// The do method tests a generated statement on a temporary copy of the database. If SQLite rejects s.sql, the
// alternative statement s.fallback replaces it, if there is one.
//
// If no statement is usable, the "rejected" result says why. Other failures, such as I/O errors, are returned
// in err. A statement that needs an SQLite extension that lsnode lacks is assumed to work.
func (t *trial) do(ctx context.Context, s *step) (rejected, err error) {
	if !sqlscript.SafeToPrint(s.sql) {
		return errors.New("a name contains unprintable characters"), nil
	}
	if s.stats != nil && ctx.Err() == nil {
		ctx = context.WithoutCancel(ctx) // Otherwise the driver starts a goroutine for each row.
	}
	for {
		result, err := t.conn.ExecContext(ctx, s.sql)
		if err == nil && s.match != "" {
			if n, _ := result.RowsAffected(); n == 0 { // Such a statement would fail the whole script.
				return errors.New("SQL cannot match a value of this row exactly"), nil
			}
		}
		var of sqlite3.Error
		switch {
		case err == nil || errors.As(err, &of) && missingExtension.MatchString(of.Error()):
			s.untested = err != nil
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
var missingExtension = regexp.MustCompile("no such (module|function|collation|tokenizer)|unknown (function|tokenizer)")

// The swap method rewrites the given UPDATE statements as deletes followed by inserts. This helps when two rows
// exchange values in a UNIQUE column.
//
// It runs the new statements on a temporary copy of the database and returns them. If any is rejected, it
// changes nothing and returns nil.
func (t *trial) swap(ctx context.Context, left []*step) (done []*step, err error) {
	var reinserts []*step
	for _, s := range left {
		if s.split == nil || !sqlscript.SafeToPrint(s.sql) {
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
	for _, s := range left {
		s.ran = true
	}
	_, err = t.conn.ExecContext(ctx, "RELEASE swap")
	return done, err
}
