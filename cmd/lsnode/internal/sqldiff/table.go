package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// tableDiff compares the rows of one table.
type tableDiff struct {
	*comparison
	id         int // in the plan
	stats      *Table
	key        []string // columns that identify a row, quoted as needed
	keyColumns []string // the same columns, unquoted
	columns    []string // columns to compare
	// implicitRowid is set if rows are matched by rowid for lack of a usable primary key. Each compared
	// database assigns rowids on its own, so two new rows with the same rowid may be unrelated.
	implicitRowid bool
	// allColumns is set if the comparison covers every column that the table has in the cluster's current
	// database. Only then can the generated SQL delete and reinsert a row without losing column values.
	allColumns bool
	dropped    bool // the table is missing from the current database
	// baseUnknown is set if it is impossible to tell which of the two compared databases changed a row, because
	// the table has no known common ancestor. Either the ancestor could not be reconstructed, or both databases
	// created the table after they diverged.
	baseUnknown bool
	// currentRow looks up a row by key in the current database. It is nil unless this is a three-way
	// comparison.
	currentRow *sql.Stmt
	// orAbort is the text that follows the INSERT or UPDATE keyword. It is " OR ABORT" if the table may have an
	// ON CONFLICT clause, which could silently replace a row or skip a change. Otherwise it is empty, because
	// OR ABORT would break triggers that rely on their own conflict handling.
	orAbort  string
	collated bool // a column may have a collation under which different texts are equal
	// statements counts the rows that need an SQL statement, including rows omitted because of Options.Limit.
	statements int
	// The number of differing rows that get an SQL comment instead of a statement, for example because both
	// databases changed the row. It includes rows not shown because of Options.Limit.
	comments int

	definition table // in the quarantined copy
	// baseline and current hold the versions "was" and "now" of the rows. They are the same database if only one has the
	// table, and nil if neither has.
	baseline, current *side
	created           *creationTime
	reuse             *idReuse // nil if SQLite does not reuse the table's IDs
}

// differs reports whether the table has differing rows, or could not be compared. It returns false for a nil table.
func (t *tableDiff) differs() bool {
	if t == nil {
		return false
	}
	return t.stats.Err != nil || t.stats.Kept+t.stats.Now+t.stats.Changed > 0
}

// sideTable is a table in one of the compared databases.
type sideTable struct {
	*side
	table
}

func (t *tableDiff) run(ctx context.Context) error {
	kept, err := t.kept.table(ctx, t.stats.Name)
	if err != nil {
		return unreadable("the copy", err)
	}
	t.definition = kept
	all := []sideTable{{t.kept, kept}}
	target, there := find(t.now.schema, "table", t.stats.Name)
	if !there {
		target, _ = find(t.kept.schema, "table", t.stats.Name)
	}
	if strings.Contains(sqltext.Fold(target.SQL), "conflict") {
		t.orAbort = " OR ABORT"
	}
	t.collated = strings.Contains(sqltext.Fold(target.SQL), "collate")
	_, was := find(t.branch.schema, "table", t.stats.Name)
	t.dropped, t.baseUnknown = !there, t.comparison.branchUnknown || !was
	before := t.branch
	switch {
	case !there && !was:
		return t.insertAll(ctx, all[0])
	case !was:
		before = t.now
	}
	for _, s := range []*side{before, t.now} {
		if s == all[len(all)-1].side || s == t.now && !there {
			continue
		}
		of, err := s.table(ctx, t.stats.Name)
		if err != nil {
			return unreadable("the database", err)
		}
		all = append(all, sideTable{s, of})
	}
	if err := t.match(ctx, all); err != nil {
		return err
	}
	t.baseline, t.current = all[1].side, all[len(all)-1].side
	if t.created, err = t.readCreationTime(ctx, all); err != nil {
		return err
	}
	if t.reuse, err = t.readIDReuse(ctx); err != nil {
		return unreadable("the copy", err)
	}
	if len(all) == 3 {
		if t.currentRow, err = t.prepareLookup(ctx, all[2]); err != nil {
			return unreadable("the database", err)
		}
		defer t.currentRow.Close()
	}
	if t.key[0] == all[0].rowid || all[0].alias && all[1].alias {
		return t.byRowid(ctx, all[0], all[1])
	}
	return t.byKey(ctx, all[0], all[1])
}

// match selects the columns that the table has in all compared databases, and the key by which rows are
// matched.
func (t *tableDiff) match(ctx context.Context, all []sideTable) error {
	last := all[len(all)-1]
	t.columns = last.columns
	longest := 0
	for _, of := range all {
		t.columns = common(t.columns, of.columns)
		longest = max(longest, len(of.columns))
	}
	if len(t.columns) == 0 {
		return errNoKey
	}
	if len(t.columns) < longest {
		t.note("table %s: compared by the columns of both, %s", sqltext.QuoteName(t.stats.Name), identifiers(t.columns))
	}
	t.allColumns = len(t.columns) == len(last.columns)
	return t.chooseKey(ctx, all)
}

// common returns the columns that are in both a and b, in the order of a.
func common(a, b []string) (both []string) {
	for _, c := range a {
		if slices.ContainsFunc(b, func(d string) bool { return sqltext.Fold(c) == sqltext.Fold(d) }) {
			both = append(both, c)
		}
	}
	return both
}

// chooseKey selects the key by which rows are matched across the compared databases. It prefers the declared
// primary key. If the databases declare different keys or none, or a key contains NULL, it uses the rowid. It
// fails if neither is usable.
func (t *tableDiff) chooseKey(ctx context.Context, all []sideTable) error {
	rowids, useful := true, len(all[0].primary) > 0
	for _, of := range all {
		rowids = rowids && of.rowid != "" && of.rowid == all[0].rowid
		useful = useful && slices.EqualFunc(of.primary, all[0].primary,
			func(a, b string) bool { return sqltext.Fold(a) == sqltext.Fold(b) })
	}
	for _, of := range all {
		if !useful || !rowids || of.alias {
			continue
		}
		null, err := of.hasNull(ctx, of.table)
		if err != nil {
			return err
		}
		useful = !null
	}
	switch {
	case useful:
		t.key = quoted(all[0].primary)
		t.keyColumns = all[0].primary
	case rowids:
		t.key, t.implicitRowid = []string{all[0].rowid}, true
		t.keyColumns = t.key
	default:
		return errNoKey
	}
	return nil
}

// insertAll handles a table that exists only in the quarantined copy, which holds the commits lost in a
// failover. It generates an INSERT for each row, up to Options.Limit.
func (t *tableDiff) insertAll(ctx context.Context, of sideTable) error {
	t.columns, t.dropped, t.baseUnknown = of.columns, false, false
	// The key serves only to follow references, so the statements need neither a key nor rowids.
	if err := t.chooseKey(ctx, []sideTable{of}); err != nil && !errors.Is(err, errNoKey) {
		return err
	}
	t.implicitRowid = false
	return of.each(ctx, slices.Concat(t.keyColumns, of.columns), func(row []any) error {
		t.decide(row[:len(t.key)], row[len(t.key):], nil, nil)
		return nil
	})
}

// each calls the do callback for every row of the table, with the values of the given columns.
func (h sideTable) each(ctx context.Context, columns []string, do func(row []any) error) error {
	rows, err := h.conn.QueryContext(ctx, selection(h.table, columns))
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		row, err := scanRow(rows, len(columns))
		if err != nil {
			return err
		}
		if err := do(row); err != nil {
			return err
		}
	}
	return rows.Err()
}

// byRowid finds the rows that differ between two versions of a table, by scanning both in rowid order. The
// first version includes commits that a failover discarded, and the second does not.
func (t *tableDiff) byRowid(ctx context.Context, kept, before sideTable) error {
	a, err := t.walk(ctx, kept)
	if err != nil {
		return unreadable("the copy", err)
	}
	defer a.rows.Close()
	b, err := t.walk(ctx, before)
	if err != nil {
		return unreadable("the database", err)
	}
	defer b.rows.Close()
	for a.row != nil || b.row != nil {
		switch {
		case b.row == nil || a.row != nil && a.id < b.id:
			err = errors.Join(t.compareRow(ctx, []any{a.id}, a.row, nil), a.next())
		case a.row == nil || b.id < a.id:
			err = errors.Join(t.compareRow(ctx, []any{b.id}, nil, b.row), b.next())
		default:
			err = errors.Join(t.compareRow(ctx, []any{a.id}, a.row, b.row), a.next(), b.next())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// walker is a cursor over a table's rows in rowid order.
type walker struct {
	rows    *sql.Rows
	columns int
	id      int64
	row     []any // current row; nil after the last row
}

func (t *tableDiff) walk(ctx context.Context, of sideTable) (*walker, error) {
	values := []string{of.rowid}
	for _, c := range t.columns {
		values = append(values, "+"+sqltext.QuoteName(c))
	}
	rows, err := of.conn.QueryContext(ctx, fmt.Sprintf("SELECT %s FROM %s ORDER BY %s",
		strings.Join(values, ", "), sqltext.QuoteName(of.name), of.rowid))
	if err != nil {
		return nil, err
	}
	w := &walker{rows: rows, columns: len(values)}
	return w, w.next()
}

func (w *walker) next() error {
	w.row = nil
	if !w.rows.Next() {
		return w.rows.Err()
	}
	row, err := scanRow(w.rows, w.columns)
	if err != nil {
		return err
	}
	id, ok := row[0].(int64)
	if !ok {
		return errNoKey
	}
	w.id, w.row = id, row[1:]
	return nil
}

// byKey finds the rows that differ between two versions of a table, matching them by primary key. The first
// version includes commits that a failover discarded, and the second does not.
func (t *tableDiff) byKey(ctx context.Context, kept, before sideTable) error {
	err := t.lookUp(ctx, kept, before, func(key, a, b []any) error { return t.compareRow(ctx, key, a, b) })
	if err != nil {
		return err
	}
	return t.lookUp(ctx, before, kept, func(key, b, a []any) error {
		if a != nil {
			return nil
		}
		return t.compareRow(ctx, key, nil, b)
	})
}

// lookUp iterates over the rows of the first table, and looks up each row by key in the second table. The
// callback receives the key, the row, and the matching row or nil.
func (t *tableDiff) lookUp(ctx context.Context, of, other sideTable, each func(key, row, found []any) error) error {
	stmt, err := t.prepareLookup(ctx, other)
	if err != nil {
		return err
	}
	defer stmt.Close()
	return of.each(ctx, slices.Concat(of.primary, t.columns), func(row []any) error {
		key := row[:len(t.key)]
		found, err := t.lookUpOne(ctx, stmt, key)
		if err != nil {
			return err
		}
		return each(key, row[len(t.key):], found)
	})
}

// prepareLookup prepares a query that selects a row by its key.
func (t *tableDiff) prepareLookup(ctx context.Context, of sideTable) (*sql.Stmt, error) {
	var tests []string
	for _, c := range t.key {
		tests = append(tests, c+" IS ?")
	}
	return of.conn.PrepareContext(ctx, selection(of.table, t.columns)+" WHERE "+strings.Join(tests, " AND "))
}

func (t *tableDiff) lookUpOne(ctx context.Context, stmt *sql.Stmt, key []any) ([]any, error) {
	rows, err := stmt.QueryContext(ctx, key...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	if !rows.Next() {
		return nil, rows.Err()
	}
	return scanRow(rows, len(t.columns))
}

// compareRow compares a row in the quarantined copy of the database ("kept") with its baseline version ("was").
// If they differ, it decides how to apply that change to the current database. A missing row is nil.
//
// The baseline is the common ancestor of the two databases, or the current database if no ancestor is known.
func (t *tableDiff) compareRow(ctx context.Context, key, kept, was []any) (err error) {
	if sameRow(kept, was) {
		return nil
	}
	now := was
	if t.currentRow != nil {
		if now, err = t.lookUpOne(ctx, t.currentRow, key); err != nil {
			return unreadable("the database", err)
		}
	}
	t.decide(key, kept, was, now)
	return nil
}
