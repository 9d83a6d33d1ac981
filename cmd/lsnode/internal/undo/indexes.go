package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// index is an index of one of the application's tables.
type index struct {
	name       string
	unique     bool
	computed   bool      // it is partial, or has an expression or a generated column
	columns    []*column // complete unless the index is computed
	collations map[*column]string
}

// readIndexes returns the indexes that t has in the newest state.
func (j *job) readIndexes(t *table) (indexes []*index) {
	j.db.each(`SELECT name, "unique", partial FROM pragma_index_list(?, 'main') ORDER BY name`, func(row []any) {
		indexes = append(indexes, &index{name: text(row[0]), unique: row[1] == int64(1), computed: row[2] == int64(1),
			collations: map[*column]string{}})
	}, t.def.Name)
	for _, x := range indexes {
		j.db.each("SELECT name, coll FROM pragma_index_xinfo(?, 'main') WHERE key", func(row []any) {
			i := t.index(text(row[0]))
			if row[0] == nil || i < 0 || t.columns[i].generated {
				x.computed = true
				return
			}
			x.columns = append(x.columns, t.columns[i])
			x.collations[t.columns[i]] = text(row[1])
		}, x.name)
	}
	return indexes
}

// identifiesRows reports whether the index rejects a duplicate of every row that has no NULL in its columns, and
// whether lsnode can search it.
func (x *index) identifiesRows() bool {
	return x.unique && !x.computed && !slices.ContainsFunc(x.columns, func(c *column) bool {
		return c.late || !hasName([]string{"BINARY", "NOCASE", "RTRIM"}, x.collations[c])
	})
}

// sameValues holds if the current row has the entry's values in the index.
func (x *index) sameValues() condition {
	return every(x.columns, equal(x.collated, untyped(before)))
}

// collated is the [current] row, compared as in the index.
func (x *index) collated(c *column) string {
	return current(c) + " COLLATE " + sqltext.QuoteName(x.collations[c])
}

// adviseReindex returns a note if SQLite computes values for an index of the written tables.
func (j *job) adviseReindex(written []*table) []string {
	var statements []string
	for _, t := range written {
		for _, x := range j.readIndexes(t) {
			if x.computed {
				statements = append(statements, "REINDEX "+sqltext.QuoteName(x.name)+";")
			}
		}
	}
	if len(statements) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("Some indexes depend on expressions, whose results can differ between versions of SQLite.\n"+
		"After you apply the SQL, run this with the application's own SQLite, which may otherwise find the database malformed:\n  %s",
		strings.Join(statements, " "))}
}
