package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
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
	id        int64      // in the plan
	of        *tableDiff // the table that the statement modifies; nil for a schema statement
	phase     int
	about     string
	sql       string
	match     string   // the WHERE condition of an UPDATE or DELETE, or ""
	fallback  string   // alternative to try if sql is rejected, or ""
	key       []any    // the row's values in tableDiff.keyColumns
	leaves    []string // for an UPDATE, the columns that certainly keep their values, which excludes generated ones
	unrelated bool     // for an UPDATE, the two versions look like different rows; see idReuse
	untested  bool     // the dry run lacks an extension that sql needs
}

// standsIn reports whether the step only represents an existing parent; see [comparison.checkParents].
func (s *step) standsIn() bool { return s.sql == "" }

func (s *step) changesExistingRow() bool { return s.phase == deletes || s.phase == updates }

// replacedBy returns a step for the DELETE or the INSERT into which [trial.swap] splits an UPDATE.
func (s *step) replacedBy(statement string) *step {
	return &step{of: s.of, phase: s.phase, sql: statement, untested: s.untested}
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
	if !slices.ContainsFunc(c.plan.tables, c.plan.hasRemaining) {
		return c.plan.err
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
	return c.plan.err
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

// settle leaves the steps that succeed in the plan's script, and returns the foreign keys. If a rejected
// step takes along a step that has already run, settle starts again without both.
func (t *trial) settle(ctx context.Context) ([]sqlscript.ForeignKey, error) {
	if _, err := t.conn.ExecContext(ctx, "SAVEPOINT attempt"); err != nil {
		return nil, err
	}
	for {
		keys, err := t.attempt(ctx)
		if err != nil {
			return nil, err
		}
		if !t.plan.scriptHasSkippedStep() {
			return keys, nil
		}
		if _, err := t.conn.ExecContext(ctx, "ROLLBACK TO attempt"); err != nil {
			return nil, err
		}
		t.plan.truncateScript(0)
	}
}

// attempt runs all phases once.
func (t *trial) attempt(ctx context.Context) (keys []sqlscript.ForeignKey, err error) {
	if err = t.runPhase(ctx, createTables, nil); err != nil {
		return nil, err
	}
	if keys, err = sqlscript.ReadForeignKeys(ctx, t.conn); err != nil {
		return nil, err
	}
	for phase := deletes; phase <= createOthers; phase++ {
		if err := t.runPhase(ctx, phase, keys); err != nil {
			return nil, err
		}
	}
	return keys, nil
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

// runPhase runs the statements of one phase, whose order may change, and adds the successful ones to the script.
// Statements that fail even in [trial.resolve] become SQL comments.
func (t *trial) runPhase(ctx context.Context, phase int, keys []sqlscript.ForeignKey) error {
	defer t.plan.clearRejections()
	for _, table := range t.tablesOf(phase, keys) {
		for s := range t.plan.remaining(table, phase) {
			switch rejected, err := t.do(ctx, s); {
			case err != nil:
				return err
			case rejected != nil:
				t.plan.addRejection(s, rejected.Error())
			default:
				t.plan.addToScript(s)
			}
		}
	}
	if err := t.resolve(ctx); err != nil {
		return err
	}
	for r := range t.plan.rejections(false) {
		t.skip(r.step, r.why)
	}
	return nil
}

// swapAfter is the number of rounds of retries after which [trial.resolve] prefers to split the updates.
const swapAfter = 16

// resolve runs as many of the rejected steps as it can.
//
// A statement can violate a UNIQUE constraint until another statement changes the conflicting row. So resolve retries
// the steps for as long as some of them succeed, and then tries to split the remaining updates (see swap).
//
// If each row takes its neighbor's value, a round may resolve only one step, and the time would be quadratic. So the
// rounds alternate their direction, which resolves a chain in the order of the keys, and a long search tries to split.
func (t *trial) resolve(ctx context.Context) error {
	for round := 0; ; round++ {
		progressed, err := t.retry(ctx, round%2 == 1)
		if err != nil {
			return err
		}
		if !progressed || round == swapAfter {
			if swapped, err := t.swap(ctx); err != nil || swapped || !progressed {
				return err
			}
		}
	}
}

// retry runs each rejected step again, and reports whether any has succeeded.
func (t *trial) retry(ctx context.Context, backward bool) (progressed bool, _ error) {
	for r := range t.plan.rejections(backward) {
		switch rejected, err := t.do(ctx, r.step); {
		case err != nil:
			return false, err
		case rejected == nil:
			t.plan.addToScript(r.step)
			t.plan.removeRejection(r)
			progressed = true
		case rejected.Error() != r.why:
			t.plan.updateRejection(r, rejected.Error())
		}
	}
	return progressed, nil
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
	if s.of != nil && ctx.Err() == nil {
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
		t.plan.useFallback(s)
	}
}

// missingExtension matches SQLite's errors for features that the application provides and lsnode does not.
var missingExtension = lazyregexp.New("no such (module|function|collation|tokenizer)|unknown (function|tokenizer)")
