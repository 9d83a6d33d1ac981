package sqldiff

import (
	"context"
	"errors"
	"slices"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// orphanLimit is the number of children that lack their parent after the dry run.
type orphanLimit struct {
	key     sqlscript.ForeignKey
	allowed int64
}

// table returns the folded name of the table whose row the step changes, or "" for a schema statement.
func (s *step) table() string {
	if s.stats == nil {
		return ""
	}
	return sqltext.Fold(s.stats.Name)
}

// mayChange reports whether the step can add, change or remove a value in one of the given columns of its table.
func (s *step) mayChange(columns []string) bool {
	return slices.ContainsFunc(columns, func(name string) bool { return !slices.Contains(s.leaves, sqltext.Fold(name)) })
}

// stepsOf returns the steps of one phase. Parents precede their children, except that children are deleted first.
func (c *comparison) stepsOf(phase int, keys []sqlscript.ForeignKey) (steps []*step) {
	var tables []string
	byTable := map[string][]*step{}
	for _, s := range c.steps {
		table := s.table()
		if !slices.Contains(tables, table) {
			tables = append(tables, table)
		}
		if s.phase == phase && !s.skipped {
			byTable[table] = append(byTable[table], s)
		}
	}
	tables = sqlscript.ParentsFirst(tables, func(child string) (parents []string) {
		for _, k := range keys {
			if sqltext.Fold(k.Child) == child {
				parents = append(parents, sqltext.Fold(k.Parent))
			}
		}
		return parents
	})
	if phase == deletes {
		slices.Reverse(tables)
	}
	for _, table := range tables {
		steps = append(steps, byTable[table]...)
	}
	return steps
}

// limitOrphans runs after the steps, and counts the orphans of each foreign key that a step can break. A key that
// lsnode cannot count, for example without the application's collation, gets a note instead.
func (t *trial) limitOrphans(ctx context.Context, keys []sqlscript.ForeignKey) error {
	for _, k := range keys {
		child, parent := sqltext.Fold(k.Child), sqltext.Fold(k.Parent)
		mayOrphan := func(s *step) bool {
			return s.table() == child && s.phase != deletes && s.mayChange(k.From) ||
				s.table() == parent && s.phase != inserts && s.mayChange(k.To)
		}
		if k.ParentMissing || !slices.ContainsFunc(t.steps, mayOrphan) {
			continue
		}
		limit := orphanLimit{key: k}
		err := t.conn.QueryRowContext(ctx, k.CountOrphans()).Scan(&limit.allowed)
		if cause, _ := errors.AsType[sqlite3.Error](err); err != nil && cause.Code != sqlite3.ErrError {
			return err
		}
		untested := slices.ContainsFunc(t.steps, func(s *step) bool { return s.untested && mayOrphan(s) })
		if err != nil || untested || !sqlscript.SafeToPrint(k.CountOrphans()) {
			t.note("the references from %s to %s are not checked; run PRAGMA foreign_key_check afterwards",
				sqltext.QuoteName(k.Child), sqltext.QuoteName(k.Parent))
			continue
		}
		t.orphanLimits = append(t.orphanLimits, limit)
	}
	return nil
}
