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
	if s.of == nil {
		return ""
	}
	return sqltext.Fold(s.of.stats.Name)
}

// mayChange reports whether the step can add, change or remove a value in one of the given columns of its table.
func (s *step) mayChange(columns []string) bool {
	return slices.ContainsFunc(columns, func(name string) bool { return !slices.Contains(s.leaves, sqltext.Fold(name)) })
}

// tablesOf returns the tables whose steps run in one phase, with nil for the schema. Parents precede their children,
// except that children are deleted first.
func (c *comparison) tablesOf(phase int, keys []sqlscript.ForeignKey) (ordered []*tableDiff) {
	if phase == createTables || phase == createOthers {
		return []*tableDiff{nil}
	}
	var tables []string
	for _, t := range c.tables {
		if c.writes(t.Name) {
			tables = append(tables, sqltext.Fold(t.Name))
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
		ordered = append(ordered, c.diffs[table])
	}
	return ordered
}

// mayOrphan reports whether the step can leave a child of a foreign key without its parent.
func (s *step) mayOrphan(k sqlscript.ForeignKey) bool {
	writesChild := s.table() == sqltext.Fold(k.Child) && s.phase != deletes && s.mayChange(k.From)
	removesParent := s.table() == sqltext.Fold(k.Parent) && s.phase != inserts && s.mayChange(k.To)
	return writesChild || removesParent
}

// exposure says whether the script can break a foreign key.
type exposure struct {
	breakable bool
	untested  bool // the dry run could not run a step that can break the key
}

// exposures returns the exposure of each key.
func (t *trial) exposures(keys []sqlscript.ForeignKey) []exposure {
	byTable := map[string][]int{}
	for i, k := range keys {
		for _, table := range []string{sqltext.Fold(k.Child), sqltext.Fold(k.Parent)} {
			byTable[table] = append(byTable[table], i)
		}
	}
	all := make([]exposure, len(keys))
	for s := range t.plan.script(deletes, inserts) {
		for _, i := range byTable[s.table()] {
			if s.mayOrphan(keys[i]) {
				all[i] = exposure{breakable: true, untested: all[i].untested || s.untested}
			}
		}
	}
	return all
}

// limitOrphans runs after the steps, and counts the orphans of each foreign key that a step can break. A key that
// lsnode cannot count, for example without the application's collation, gets a note instead.
func (t *trial) limitOrphans(ctx context.Context, keys []sqlscript.ForeignKey) error {
	for i, e := range t.exposures(keys) {
		k := keys[i]
		if k.ParentMissing || !e.breakable {
			continue
		}
		limit := orphanLimit{key: k}
		err := t.conn.QueryRowContext(ctx, k.CountOrphans()).Scan(&limit.allowed)
		if cause, _ := errors.AsType[sqlite3.Error](err); err != nil && cause.Code != sqlite3.ErrError {
			return err
		}
		if err != nil || e.untested || !sqlscript.SafeToPrint(k.CountOrphans()) {
			t.note("the references from %s to %s are not checked; run PRAGMA foreign_key_check afterwards",
				sqltext.QuoteName(k.Child), sqltext.QuoteName(k.Parent))
			continue
		}
		t.orphanLimits = append(t.orphanLimits, limit)
	}
	return nil
}
