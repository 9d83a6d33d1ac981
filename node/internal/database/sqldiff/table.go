package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// tableDiff compares the rows of one table.
type tableDiff struct {
	*comparison
	found   *Table
	key     []string          // by which rows are matched, quoted as needed
	columns []string          // that are compared
	hidden  bool              // the key is a rowid that is no column: it says nothing of a new row
	whole   bool              // the columns are all that the table has now
	gone    bool              // the table is not there now
	blind   bool              // it is not known how the table was at the branch point
	look    *sql.Stmt         // finds a row as it is now; nil if that is the branch point
	links   map[string]string // the table to whose primary key a column refers
	shown   int               // rows written as statements
	told    int               // rows written as comments
}

// having is a table as one side has it.
type having struct {
	*side
	table
}

func (t *tableDiff) run(ctx context.Context) error {
	kept, err := t.kept.table(ctx, t.found.Name)
	if err != nil {
		return unreadable("the copy", err)
	}
	if t.links, err = t.kept.links(ctx, t.found.Name); err != nil {
		return unreadable("the copy", err)
	}
	all := []having{{t.kept, kept}}
	_, there := find(t.now.schema, "table", t.found.Name)
	_, was := find(t.branch.schema, "table", t.found.Name)
	t.gone, t.blind = !there, t.comparison.blind || !was
	before := t.branch
	switch {
	case !there && !was:
		return t.all(ctx, all[0])
	case !was:
		before = t.now
	}
	for _, s := range []*side{before, t.now} {
		if s == all[len(all)-1].side || s == t.now && !there {
			continue
		}
		of, err := s.table(ctx, t.found.Name)
		if err != nil {
			return unreadable("the database", err)
		}
		all = append(all, having{s, of})
	}
	if err := t.match(ctx, all); err != nil {
		return err
	}
	if len(all) == 3 {
		if t.look, err = t.finder(ctx, all[2]); err != nil {
			return unreadable("the database", err)
		}
		defer t.look.Close()
	}
	if t.key[0] == all[0].rowid || all[0].alias && all[1].alias {
		return t.byRowid(ctx, all[0], all[1])
	}
	return t.byKey(ctx, all[0], all[1])
}

// match sets what columns are compared, and by which rows are told apart.
func (t *tableDiff) match(ctx context.Context, all []having) error {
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
		t.note("table %s: compared by the columns of both, %s", identifier(t.found.Name), identifiers(t.columns))
	}
	t.whole = len(t.columns) == len(last.columns)
	return t.chooseKey(ctx, all)
}

// common returns the columns that both have, in the order of the first.
func common(a, b []string) (both []string) {
	for _, c := range a {
		if slices.ContainsFunc(b, func(d string) bool { return folded(c) == folded(d) }) {
			both = append(both, c)
		}
	}
	return both
}

// chooseKey sets the columns that tell rows apart on all sides: the declared primary key,
// or else the rowid.
func (t *tableDiff) chooseKey(ctx context.Context, all []having) error {
	rowids, useful := true, len(all[0].primary) > 0
	for _, of := range all {
		rowids = rowids && of.rowid != "" && of.rowid == all[0].rowid
		useful = useful && slices.EqualFunc(of.primary, all[0].primary,
			func(a, b string) bool { return folded(a) == folded(b) })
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
	case rowids:
		t.key, t.hidden = []string{all[0].rowid}, true
	default:
		return errNoKey
	}
	return nil
}

// all takes every row of a table that only the kept copy has.
func (t *tableDiff) all(ctx context.Context, of having) error {
	t.columns, t.gone, t.blind = of.columns, false, false
	return of.each(ctx, of.columns, func(row []any) error {
		t.decide(nil, row, nil, nil)
		return nil
	})
}

// each calls do with some columns of each row of the table.
func (h having) each(ctx context.Context, columns []string, do func(row []any) error) error {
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

// byRowid walks over the kept copy and the branch point in the order of their rowids.
func (t *tableDiff) byRowid(ctx context.Context, kept, before having) error {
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
			err = errors.Join(t.differ(ctx, []any{a.id}, a.row, nil), a.next())
		case a.row == nil || b.id < a.id:
			err = errors.Join(t.differ(ctx, []any{b.id}, nil, b.row), b.next())
		default:
			err = errors.Join(t.differ(ctx, []any{a.id}, a.row, b.row), a.next(), b.next())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// walker is one side of a walk by rowid.
type walker struct {
	rows    *sql.Rows
	columns int
	id      int64
	row     []any // nil at the end
}

func (t *tableDiff) walk(ctx context.Context, of having) (*walker, error) {
	values := []string{of.rowid}
	for _, c := range t.columns {
		values = append(values, "+"+identifier(c))
	}
	rows, err := of.conn.QueryContext(ctx, fmt.Sprintf("SELECT %s FROM %s ORDER BY %s",
		strings.Join(values, ", "), identifier(of.name), of.rowid))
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

// byKey looks each row up on the other side by its key.
func (t *tableDiff) byKey(ctx context.Context, kept, before having) error {
	err := t.lookUp(ctx, kept, before, func(key, a, b []any) error { return t.differ(ctx, key, a, b) })
	if err != nil {
		return err
	}
	return t.lookUp(ctx, before, kept, func(key, b, a []any) error {
		if a != nil {
			return nil
		}
		return t.differ(ctx, key, nil, b)
	})
}

// lookUp calls each for all rows of one side with that of the other, if any.
func (t *tableDiff) lookUp(ctx context.Context, of, other having, each func(key, row, found []any) error) error {
	stmt, err := t.finder(ctx, other)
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

// finder prepares a query for the row of a key.
func (t *tableDiff) finder(ctx context.Context, of having) (*sql.Stmt, error) {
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

// differ takes a row of the kept copy and what it was at the branch point, either nil if
// there is none, and finds what it is now.
func (t *tableDiff) differ(ctx context.Context, key, kept, was []any) (err error) {
	if sameRow(kept, was) {
		return nil
	}
	now := was
	if t.look != nil {
		if now, err = t.lookUpOne(ctx, t.look, key); err != nil {
			return unreadable("the database", err)
		}
	}
	t.decide(key, kept, was, now)
	return nil
}
