package sqldriver

import (
	"context"
	"database/sql/driver"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/confirm"
)

// Unconfirmed is the error for a statement that committed locally but was not confirmed as durable, so a
// failover may lose it. Do not retry the statement because of this error.
type Unconfirmed struct{ Err error }

// Error implements error.
func (e *Unconfirmed) Error() string {
	return fmt.Sprintf("committed here, but not confirmed: %v", e.Err)
}

// Unwrap returns the reason that the commit was not confirmed.
func (e *Unconfirmed) Unwrap() error { return e.Err }

// Wrap returns a driver that calls wait after each commit, typically to block until the commit is replicated.
// If wait fails, its error is returned as an [*Unconfirmed]. If wait is nil, commits do not block.
//
// The driver waits only if the connection has written, so pragmas, read transactions and a CREATE TABLE IF NOT
// EXISTS that does nothing also succeed on a follower. Every INSERT, UPDATE and DELETE counts as a write, even if it
// changes no row or only a temporary table.
//
// The wait function receives the statement's context or, for a [database/sql.Tx], the context that started the
// transaction. The driver adds the commit's start to that context. Pass it, or a context derived from it, to
// api.Syncer.Sync or node.Running.Sync, which can then confirm a commit that a switchover has handed over.
func Wrap(d driver.Driver, wait func(context.Context) error) driver.Driver {
	return &wrapped{Driver: d, wait: wait}
}

type wrapped struct {
	driver.Driver
	wait   func(context.Context) error
	opened atomic.Int64 // number of connections opened so far
	// Connections are numbered as they are opened, and those numbered up to staleUpTo are discarded. A
	// connection that was used on a follower stays read-only even after the node becomes primary. So when a
	// reused connection rejects a write as read-only, staleUpTo is set to the newest connection's number.
	staleUpTo atomic.Int64
}

// Open implements [driver.Driver].
func (d *wrapped) Open(name string) (driver.Conn, error) {
	number := d.opened.Add(1)
	c, err := d.Driver.Open(name)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, d: d, number: number}, nil
}

// conn wraps a driver connection. database/sql uses it from one goroutine at a time.
type conn struct {
	driver.Conn
	d        *wrapped
	number   int64 // sequence number, in order of opening
	used     bool  // an earlier statement ran on this connection
	readOnly bool  // SQLite returned a read-only error
	inTx     bool  // a database/sql transaction is open
	tracker  writeTracker
	start    commitStart
}

// Unwrap returns the driver's own connection.
func (c *conn) Unwrap() driver.Conn { return c.Conn }

// checkReadOnly turns SQLite's read-only error into [driver.ErrBadConn], so that database/sql retries on
// another connection. This helps because SQLite keeps a connection read-only even after its node becomes
// primary.
//
// The error is returned unchanged in these cases:
//   - It is not the read-only error.
//   - A transaction is open.
//   - This was the connection's first statement, so a new connection would do no better.
func (c *conn) checkReadOnly(err error) error {
	used := c.used
	c.used = true
	if c.markIfReadOnly(err, used) && used && !c.inTx {
		return driver.ErrBadConn // database/sql may retry, because the rejected write had no effect
	}
	return err
}

// markIfReadOnly reports whether err is SQLite's read-only error, and if so marks the connection to be
// discarded.
//
// The last argument is true if the connection has run earlier statements. A connection that was used while the
// node was a follower can stay read-only after a promotion. The driver's other open connections may have the
// same problem. So if that argument is true, markIfReadOnly marks them all.
func (c *conn) markIfReadOnly(err error, used bool) bool {
	if err == nil || !strings.Contains(err.Error(), "readonly database") {
		return false
	}
	c.readOnly = true
	if used {
		c.d.staleUpTo.Store(c.d.opened.Load())
	}
	return true
}

// stale reports whether the connection may be stuck read-only and should be discarded.
func (c *conn) stale() bool { return c.readOnly || c.number <= c.d.staleUpTo.Load() }

// afterCommit waits until a statement's commit is durable, by calling the function passed to [Wrap]. It reports
// a failed wait as an [*Unconfirmed]. It does not wait inside a [database/sql.Tx], or if the err argument shows
// that the statement failed, or if nothing was written.
func (c *conn) afterCommit(ctx context.Context, start time.Time, e effects, err error) error {
	if err := c.checkReadOnly(err); err != nil || c.inTx || c.d.wait == nil || !c.wrote(ctx, e) {
		return err
	}
	if err := c.d.wait(confirm.WithStart(ctx, start)); err != nil {
		return &Unconfirmed{Err: err}
	}
	return nil
}

// IsValid implements [driver.Validator].
func (c *conn) IsValid() bool {
	v, ok := c.Conn.(driver.Validator)
	return !c.stale() && (!ok || v.IsValid())
}

// ResetSession implements [driver.SessionResetter].
func (c *conn) ResetSession(ctx context.Context) error {
	if c.stale() {
		return driver.ErrBadConn
	}
	if r, ok := c.Conn.(driver.SessionResetter); ok {
		return r.ResetSession(ctx)
	}
	return nil
}

// Ping implements [driver.Pinger].
func (c *conn) Ping(ctx context.Context) error {
	if p, ok := c.Conn.(driver.Pinger); ok {
		return p.Ping(ctx)
	}
	return nil
}

// CheckNamedValue implements [driver.NamedValueChecker].
func (c *conn) CheckNamedValue(v *driver.NamedValue) error { return check(c.Conn, v) }

func check(by any, v *driver.NamedValue) error {
	if n, ok := by.(driver.NamedValueChecker); ok {
		return n.CheckNamedValue(v)
	}
	return driver.ErrSkip
}

// BeginTx implements [driver.ConnBeginTx].
func (c *conn) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	b, ok := c.Conn.(driver.ConnBeginTx)
	if !ok {
		return nil, fmt.Errorf("begin: %T does not support contexts", c.Conn)
	}
	c.track(ctx, effects{begins: true})
	t, err := b.BeginTx(ctx, o)
	if err := c.checkReadOnly(err); err != nil {
		return nil, err
	}
	c.inTx = true
	return &tx{Tx: t, c: c, ctx: ctx}, nil
}

type tx struct {
	driver.Tx
	c   *conn
	ctx context.Context
}

// Commit implements [driver.Tx].
func (t *tx) Commit() error {
	t.c.start.note(effects{commits: true}, true)
	err := t.Tx.Commit()
	t.c.inTx = false
	return t.c.afterCommit(t.ctx, t.c.start.at, effects{ends: true}, err)
}

// Rollback implements [driver.Tx].
func (t *tx) Rollback() error {
	t.c.inTx, t.c.tracker.open = false, false
	return t.Tx.Rollback()
}

// ExecContext implements [driver.ExecerContext].
func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	e, ok := c.Conn.(driver.ExecerContext)
	if !ok {
		return nil, driver.ErrSkip
	}
	does := c.track(ctx, effectsOf(query))
	result, err := e.ExecContext(ctx, query, args)
	if err == driver.ErrSkip { // ErrSkip is never wrapped
		return nil, err
	}
	return result, c.afterCommit(ctx, c.start.at, does, err)
}

// QueryContext implements [driver.QueryerContext].
func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	q, ok := c.Conn.(driver.QueryerContext)
	if !ok {
		return nil, driver.ErrSkip
	}
	does := c.trackQuery(ctx, query)
	rows, err := q.QueryContext(ctx, query, args)
	if err == driver.ErrSkip { // ErrSkip is never wrapped
		return nil, err
	}
	return c.rows(ctx, does, rows, err)
}

// PrepareContext implements [driver.ConnPrepareContext].
func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	p, ok := c.Conn.(driver.ConnPrepareContext)
	if !ok {
		return nil, fmt.Errorf("prepare: %T does not support contexts", c.Conn)
	}
	s, err := p.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	return &stmt{Stmt: s, c: c, query: query}, nil
}
