package sqldriver

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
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
	result, err := e.ExecContext(ctx, args)
	return result, s.c.afterCommit(ctx, err)
}

// QueryContext implements [driver.StmtQueryContext].
func (s *stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	q, ok := s.Stmt.(driver.StmtQueryContext)
	if !ok {
		return nil, fmt.Errorf("query: %T does not support contexts", s.Stmt)
	}
	r, err := q.QueryContext(ctx, args)
	return s.c.rows(ctx, s.query, r, err)
}

// rows returns the result of a query, wrapped if necessary. Outside a transaction, a query that writes
// commits only when its rows are exhausted or closed. The wrapper then waits for that commit to become
// durable.
func (c *conn) rows(ctx context.Context, query string, r driver.Rows, err error) (driver.Rows, error) {
	if err := c.checkReadOnly(err); err != nil {
		return nil, err
	}
	if c.inTx || isReadOnly(query) {
		return r, nil
	}
	return &rows{Rows: r, c: c, ctx: ctx}, nil
}

// rows wraps the result of a statement that may write, such as INSERT … RETURNING.
type rows struct {
	driver.Rows
	c     *conn
	ctx   context.Context
	ended bool
}

// Next implements [driver.Rows]. After the last row it waits for the commit to become durable.
func (r *rows) Next(dest []driver.Value) error {
	err := r.Rows.Next(dest)
	if errors.Is(err, io.EOF) {
		if err := r.end(); err != nil {
			return err
		}
	}
	return err
}

// Close implements [driver.Rows].
func (r *rows) Close() error { return errors.Join(r.Rows.Close(), r.end()) }

func (r *rows) end() error {
	if r.ended {
		return nil
	}
	r.ended = true
	return r.c.afterCommit(r.ctx, r.Rows.Close())
}
