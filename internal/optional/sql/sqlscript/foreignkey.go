package sqlscript

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// ForeignKey says that the columns From of table Child refer to the columns To of table Parent. Names are unquoted.
type ForeignKey struct {
	Child, Parent string
	From, To      []string
	SetsDefault   bool // ON DELETE SET DEFAULT
	ParentMissing bool // no ordinary table has the name Parent
}

// ReadForeignKeys returns the foreign keys of the main database, ordered by child. If a key names no columns of its
// parent, To has those of the parent's primary key, or empty names if there is none.
func ReadForeignKeys(ctx context.Context, conn *sql.Conn) (keys []ForeignKey, err error) {
	const query = `WITH tables AS MATERIALIZED (SELECT name FROM main.sqlite_schema WHERE type = 'table' AND rootpage > 0)
		SELECT f.seq, c.name, coalesce(p.name, f."table"), p.name IS NULL, f.on_delete = 'SET DEFAULT', f."from",
			coalesce(f."to", (SELECT name FROM pragma_table_info(p.name, 'main') WHERE pk = f.seq + 1), '')
		FROM tables AS c CROSS JOIN pragma_foreign_key_list(c.name, 'main') AS f
		LEFT JOIN tables AS p ON p.name = f."table" COLLATE NOCASE ORDER BY c.name, f.id, f.seq`
	defer func() {
		if err != nil {
			err = fmt.Errorf("read foreign keys: %w", err)
		}
	}()
	rows, err := conn.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var k ForeignKey
		var position int
		var from, to string
		if err := rows.Scan(&position, &k.Child, &k.Parent, &k.ParentMissing, &k.SetsDefault, &from, &to); err != nil {
			return nil, err
		}
		if position == 0 {
			keys = append(keys, k)
		}
		last := &keys[len(keys)-1]
		last.From = append(last.From, from)
		last.To = append(last.To, to)
	}
	return keys, rows.Err()
}

// CountOrphans returns a query for the number of children whose parent is missing.
func (k ForeignKey) CountOrphans() string { return "SELECT count(*) " + k.orphans(false) }

// CheckOrphans writes a check that fails if there are more orphans than [ForeignKey.CountOrphans] found after a dry run
// of the script. Enforcing the key is no substitute, because that would cascade a delete to later rows.
func (t *Transaction) CheckOrphans(k ForeignKey, allowed int64) {
	t.CheckRows(fmt.Sprintf("count(*) <= %d %s", allowed, k.orphans(t.oldSQLite)))
}

// orphans returns the FROM and WHERE clauses. As in SQLite's own check, the parent's affinity and collation apply.
func (k ForeignKey) orphans(oldSQLite bool) string {
	var notNull, keys, references, pairs []string
	for i := range k.From {
		key, reference := "p."+sqltext.QuoteName(k.To[i]), "c."+sqltext.QuoteName(k.From[i])
		notNull = append(notNull, reference+" NOT NULL")
		keys = append(keys, key)
		references = append(references, "+"+reference)
		pairs = append(pairs, key+" = +"+reference)
	}
	isParent := fmt.Sprintf("(%s) = (%s)", strings.Join(keys, ", "), strings.Join(references, ", "))
	if oldSQLite {
		isParent = Join(pairs, " AND ")
	}
	return fmt.Sprintf("FROM %s AS c WHERE (%s) AND NOT EXISTS(SELECT 1 FROM %s AS p WHERE %s)",
		sqltext.QuoteName(k.Child), Join(notNull, " AND "), sqltext.QuoteName(k.Parent), isParent)
}

// ParentsFirst orders tables so that each follows the tables that it refers to, except in a cycle. A script inserts rows
// in that order and deletes them in reverse, as an application would, because a trigger may read a row's parent.
func ParentsFirst[T comparable](tables []T, parents func(child T) []T) (ordered []T) {
	visited := map[T]bool{}
	var visit func(T)
	visit = func(t T) {
		if visited[t] || !slices.Contains(tables, t) {
			return
		}
		visited[t] = true
		for _, parent := range parents(t) {
			visit(parent)
		}
		ordered = append(ordered, t)
	}
	for _, t := range tables {
		visit(t)
	}
	return ordered
}
