package sqldriver

import (
	"bytes"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"
)

type stmt struct {
	driver.Stmt
	c     *conn
	query string
}

// CheckNamedValue implements [driver.NamedValueChecker].
func (s *stmt) CheckNamedValue(v *driver.NamedValue) error {
	if _, ok := s.Stmt.(driver.NamedValueChecker); ok {
		return check(s.Stmt, v)
	}
	return check(s.c.Conn, v)
}

// ExecContext implements [driver.StmtExecContext].
func (s *stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	e, ok := s.Stmt.(driver.StmtExecContext)
	if !ok {
		return nil, fmt.Errorf("execute: %T does not support contexts", s.Stmt)
	}
	does := s.c.track(ctx, effectsOf(s.query))
	result, err := e.ExecContext(ctx, args)
	return result, s.c.afterCommit(ctx, s.c.start.at, does, err)
}

// QueryContext implements [driver.StmtQueryContext].
func (s *stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	q, ok := s.Stmt.(driver.StmtQueryContext)
	if !ok {
		return nil, fmt.Errorf("query: %T does not support contexts", s.Stmt)
	}
	does := s.c.trackQuery(ctx, s.query)
	r, err := q.QueryContext(ctx, args)
	return s.c.rows(ctx, does, r, err)
}

// The rows method wraps r if the query may write. For a read-only query, it returns r unchanged.
//
// Outside a transaction, a writing query commits only when its result is exhausted or closed. The wrapper
// therefore reads the whole result, and waits for the commit to become durable. It also detects read-only errors
// that the underlying driver delays until Next.
func (c *conn) rows(ctx context.Context, e effects, r driver.Rows, err error) (driver.Rows, error) {
	used := c.used
	if err := c.checkReadOnly(err); err != nil {
		return nil, err
	}
	if e == (effects{}) {
		return r, nil
	}
	return &rows{Rows: r, c: c, ctx: ctx, start: c.start.at, effects: e, used: used, commits: !c.inTx}, nil
}

// rows wraps the result of a statement that may write, such as INSERT … RETURNING.
type rows struct {
	driver.Rows
	c       *conn
	ctx     context.Context
	start   time.Time // of the statement
	effects effects
	// This field is true if the connection has run an earlier statement. A connection that ran statements on a
	// follower's read-only replica can stay read-only after the node becomes primary. The field shows whether a
	// read-only error may have that cause.
	used bool
	// The commits field is true if finishing these rows will commit the statement.
	commits bool
	// drained is true once the driver has returned its last row. unread holds the rows that Next has yet to return.
	drained bool
	unread  [][]driver.Value
}

// Next implements [driver.Rows]. It waits for the commit to become durable before it returns the first row. A later
// failure could go unnoticed: if the context ends, database/sql closes the rows and discards the error.
func (r *rows) Next(dest []driver.Value) error {
	if r.commits {
		if err := r.drain(len(dest)); err != nil {
			return err
		}
	}
	if !r.drained {
		return r.read(dest)
	}
	if len(r.unread) == 0 {
		return io.EOF
	}
	copy(dest, r.unread[0])
	r.unread = r.unread[1:]
	return nil
}

// drain buffers all rows, which commits the statement, and waits for that commit. It leaves the driver's rows open,
// because they describe the columns.
func (r *rows) drain(columns int) error {
	for {
		row := make([]driver.Value, columns)
		if err := r.read(row); errors.Is(err, io.EOF) {
			r.commits, r.drained = false, true
			return r.c.afterCommit(r.ctx, r.start, r.effects, nil)
		} else if err != nil {
			return err
		}
		for i, v := range row {
			if b, ok := v.([]byte); ok {
				row[i] = bytes.Clone(b) // The driver may reuse its buffer.
			}
		}
		r.unread = append(r.unread, row)
	}
}

// read fetches the next row from the driver.
func (r *rows) read(dest []driver.Value) error {
	err := r.Rows.Next(dest)
	if r.c.markIfReadOnly(err, r.used) {
		// The write was rejected as read-only, so there is no commit to wait for. Returning driver.ErrBadConn
		// to request a retry would not help: database/sql does not retry a query once it has started reading
		// the rows.
		r.commits = false
	}
	return err
}

// Close implements [driver.Rows].
func (r *rows) Close() error { return errors.Join(r.Rows.Close(), r.end()) }

func (r *rows) end() error {
	if !r.commits {
		return nil
	}
	r.commits = false
	return r.c.afterCommit(r.ctx, r.start, r.effects, r.Rows.Close())
}

// ColumnTypeScanType implements [driver.RowsColumnTypeScanType].
func (r *rows) ColumnTypeScanType(i int) reflect.Type {
	if t, ok := r.Rows.(driver.RowsColumnTypeScanType); ok {
		return t.ColumnTypeScanType(i)
	}
	return reflect.TypeFor[any]()
}

// ColumnTypeDatabaseTypeName implements [driver.RowsColumnTypeDatabaseTypeName].
func (r *rows) ColumnTypeDatabaseTypeName(i int) string {
	if t, ok := r.Rows.(driver.RowsColumnTypeDatabaseTypeName); ok {
		return t.ColumnTypeDatabaseTypeName(i)
	}
	return ""
}

// ColumnTypeNullable implements [driver.RowsColumnTypeNullable].
func (r *rows) ColumnTypeNullable(i int) (nullable, ok bool) {
	if t, ok := r.Rows.(driver.RowsColumnTypeNullable); ok {
		return t.ColumnTypeNullable(i)
	}
	return false, false
}

// ColumnTypeLength implements [driver.RowsColumnTypeLength].
func (r *rows) ColumnTypeLength(i int) (length int64, ok bool) {
	if t, ok := r.Rows.(driver.RowsColumnTypeLength); ok {
		return t.ColumnTypeLength(i)
	}
	return 0, false
}

// ColumnTypePrecisionScale implements [driver.RowsColumnTypePrecisionScale].
func (r *rows) ColumnTypePrecisionScale(i int) (precision, scale int64, ok bool) {
	if t, ok := r.Rows.(driver.RowsColumnTypePrecisionScale); ok {
		return t.ColumnTypePrecisionScale(i)
	}
	return 0, 0, false
}
