package sqldiff

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// reader runs the queries about one foreign key. Its first error is sticky, and later queries find no rows.
type reader struct {
	ctx      context.Context
	prepared []*sql.Stmt
	err      error
}

// lookup returns the first row that has the given values, or nil.
type lookup func(values []any) []any

// prepare returns a lookup of a table's rows by some columns, whose affinity and collation apply, as they do for a
// foreign key. A nil side has no rows.
func (r *reader) prepare(s *side, table string, selected, by []string) lookup {
	var stmt *sql.Stmt
	if s != nil && r.err == nil {
		query := fmt.Sprintf("SELECT %s FROM %s AS t WHERE (%s) = (%s)", qualified("+t", selected), sqltext.QuoteName(table),
			qualified("t", by), strings.TrimSuffix(strings.Repeat("?,", len(by)), ","))
		if stmt, r.err = s.conn.PrepareContext(r.ctx, query); r.err == nil {
			r.prepared = append(r.prepared, stmt)
		}
	}
	return func(values []any) (found []any) {
		if stmt == nil || r.err != nil {
			return nil
		}
		rows, err := stmt.Query(values...) // With a context, the driver would start a goroutine for each row.
		if r.fail(err); err == nil {
			r.visit(rows, len(selected), func(row []any) bool {
				found = row
				return false
			})
		}
		return found
	}
}

// each calls do for the rows of a query, until it returns false.
func (r *reader) each(s *side, query string, columns int, do func(row []any) bool) {
	if r.err != nil {
		return
	}
	rows, err := s.conn.QueryContext(context.WithoutCancel(r.ctx), query)
	if r.fail(err); err == nil {
		r.visit(rows, columns, do)
	}
}

func (r *reader) visit(rows *sql.Rows, columns int, do func(row []any) bool) {
	defer rows.Close()
	for rows.Next() {
		row, err := scanRow(rows, columns)
		if r.fail(cmp.Or(err, r.ctx.Err())); r.err != nil || !do(row) {
			return
		}
	}
	r.fail(rows.Err())
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

func (r *reader) close() {
	for _, stmt := range r.prepared {
		_ = stmt.Close() // The statements only read.
	}
}

// versions has the same lookup in each of the three states.
type versions struct{ kept, was, now lookup }

func (r *reader) prepareVersions(t *tableDiff, selected, by []string) versions {
	return versions{
		kept: r.prepare(t.kept, t.stats.Name, selected, by),
		was:  r.prepare(t.baseline, t.stats.Name, selected, by),
		now:  r.prepare(t.current, t.stats.Name, selected, by),
	}
}

// qualified lists columns after a table's alias. Without one, SQLite would take a missing column's name for a string.
func qualified(alias string, columns []string) string {
	return alias + "." + strings.Join(quoted(columns), ", "+alias+".")
}
