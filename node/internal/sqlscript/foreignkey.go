package sqlscript

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/walstream/sqltext"
)

// ForeignKey says that the columns From of table Child refer to the columns To of table Parent. Names are unquoted.
type ForeignKey struct {
	Child, Parent string
	From, To      []string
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
