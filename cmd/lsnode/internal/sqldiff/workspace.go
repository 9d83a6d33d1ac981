package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
)

// workspace is a temporary database for the data that grows with the script. Its first error is sticky: later calls do
// nothing and find no rows, so a result is complete only if err is nil afterwards.
type workspace struct {
	ctx      context.Context
	db       *sql.DB
	conn     *sql.Conn
	prepared map[string]*sql.Stmt
	err      error
}

// openWorkspace creates a database with the given schema. Its one transaction is never committed, and SQLite writes
// the pages to the file when its cache is full.
func openWorkspace(ctx context.Context, path, schema string) *workspace {
	w := &workspace{ctx: ctx, prepared: map[string]*sql.Stmt{}}
	var err error
	if w.db, err = sql.Open("sqlite3", URI(path, "_journal_mode=OFF&_synchronous=0")); err == nil {
		w.conn, err = w.db.Conn(ctx)
	}
	if err == nil {
		_, err = w.conn.ExecContext(ctx, schema+"; BEGIN")
	}
	w.fail(err)
	return w
}

// close ignores errors, because the file is about to be removed.
func (w *workspace) close() {
	for _, stmt := range w.prepared {
		_ = stmt.Close()
	}
	if w.conn != nil {
		_ = w.conn.Close()
	}
	if w.db != nil {
		_ = w.db.Close()
	}
}

func (w *workspace) fail(err error) {
	if w.err == nil && err != nil {
		w.err = fmt.Errorf("store the script in a temporary file: %w", err)
	}
}

// usable reports whether no call has failed, and the comparison is not canceled.
func (w *workspace) usable() bool {
	if w.err == nil {
		w.err = w.ctx.Err()
	}
	return w.err == nil
}

// prepare compiles each query once. It returns nil after an error. Callers run the statement without a context, for
// which the driver would start a goroutine.
func (w *workspace) prepare(query string) *sql.Stmt {
	if !w.usable() {
		return nil
	}
	if w.prepared[query] == nil {
		stmt, err := w.conn.PrepareContext(w.ctx, query)
		if w.fail(err); err != nil {
			return nil
		}
		w.prepared[query] = stmt
	}
	return w.prepared[query]
}

func (w *workspace) exec(query string, args ...any) {
	if stmt := w.prepare(query); stmt != nil {
		_, err := stmt.Exec(args...)
		w.fail(err)
	}
}

// first stores the first row of a query through the given pointers, and reports whether there is a row.
func (w *workspace) first(into []any, query string, args ...any) bool {
	stmt := w.prepare(query)
	if stmt == nil {
		return false
	}
	err := stmt.QueryRow(args...).Scan(into...)
	if !errors.Is(err, sql.ErrNoRows) {
		w.fail(err)
	}
	return err == nil
}

// number returns the integer in the first row of a query, or 0 if there is no row.
func (w *workspace) number(query string, args ...any) (n int64) {
	w.first([]any{&n}, query, args...)
	return n
}

// rows stores each row of a query through the given pointers, and then runs the loop's body. The body may change or
// delete the current row. Rows that it inserts may or may not appear.
func (w *workspace) rows(into []any, query string, args ...any) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		if !w.usable() {
			return
		}
		rows, err := w.conn.QueryContext(context.WithoutCancel(w.ctx), query, args...)
		if w.fail(err); err != nil {
			return
		}
		defer rows.Close()
		for w.usable() && rows.Next() {
			if w.fail(rows.Scan(into...)); w.err != nil || !yield(struct{}{}) {
				return
			}
		}
		w.fail(rows.Err())
	}
}
