package api

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// Grace periods for SQL that is in progress when its token is revoked. A client may have started a write just
// before a token rotation, and these periods let that write finish. They equal the default total and idle time
// limits of a write transaction.
const (
	// statementGrace is how long an SQL request may keep running after its token was revoked.
	statementGrace = 10 * time.Second
	// transactionGrace is how long an open transaction survives after its token was revoked. It is rolled back
	// unless the client continues it with a valid token within that time.
	transactionGrace = 2 * time.Second
)

// rollbackTimeout limits the internal request that rolls back a transaction whose token was revoked.
const rollbackTimeout = 30 * time.Second

// doSQL runs an SQL request. If the request's token is revoked meanwhile, doSQL interrupts the request after
// statementGrace. Streamed result rows can be read until the caller calls the returned done function or the
// token is revoked.
func (s *Server) doSQL(ctx context.Context, q SQLRequest, valid func() bool) (_ SQLAnswer, done func(), _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	release := s.cfg.Access.watch(valid, func() { time.AfterFunc(s.statementGrace, func() { cancel(ErrRevoked) }) })
	resp, err := s.cfg.SQL.Do(ctx, q)
	release()
	s.forgetTransaction(resp.Continued)
	if resp.Open != "" {
		s.watchTransaction(q, resp, valid)
	}
	if resp.Rows == nil {
		return resp, func() { cancel(nil) }, err
	}
	// The streaming of result rows commits nothing, so it needs no grace period. Stop it as soon as the token
	// is revoked.
	release = s.cfg.Access.watch(valid, func() { cancel(ErrRevoked) })
	resp.Rows = cancellableRows{resp.Rows, ctx}
	return resp, func() {
		release()
		cancel(nil)
	}, err
}

// watchTransaction is called when an SQL request leaves a transaction open. If the request's token is later
// revoked, the transaction is rolled back.
//
// The rollback refers to the transaction by the handle in this response, and each handle works only once. So if
// the client has meanwhile continued the transaction with a valid token, through any node, the rollback has no
// effect.
func (s *Server) watchTransaction(q SQLRequest, resp SQLAnswer, valid func() bool) {
	baton := resp.Open
	// If the token is revoked, the server sends a request of its own to roll back the open transaction. Keep
	// Database and Write for that request, because the transaction is found only if both match.
	q = SQLRequest{Database: q.Database, Write: q.Write}
	release := s.cfg.Access.watch(valid, func() {
		time.AfterFunc(s.transactionGrace, func() { s.rollBack(q, baton) })
	})
	expiry := time.AfterFunc(resp.OpenFor, func() {
		s.transactions.Delete(baton)
		release()
	})
	s.transactions.Store(baton, func() {
		expiry.Stop()
		release()
	})
}

// forgetTransaction stops watching the token of the open transaction whose Hrana handle is baton. It does
// nothing if that transaction is not being watched.
func (s *Server) forgetTransaction(baton string) {
	if stop, found := s.transactions.LoadAndDelete(baton); found {
		stop.(func())()
	}
}

// rollBack rolls back an open SQL transaction by closing the client's session (its Hrana stream). baton is the
// session's handle. If the request fails, rollBack logs a warning.
func (s *Server) rollBack(q SQLRequest, baton string) {
	s.forgetTransaction(baton)
	ctx, cancel := context.WithTimeout(context.Background(), rollbackTimeout)
	defer cancel()
	var err error
	if q.Pipeline, err = json.Marshal(hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "close"}}}); err == nil {
		_, err = s.cfg.SQL.Do(ctx, q)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot roll back the SQL transaction of a revoked token; it will end at its time limit",
			"database", q.Database, "error", err)
	}
}

// cancellableRows is a stream of result rows whose Read fails once ctx has ended, even if rows are still
// buffered.
type cancellableRows struct {
	io.ReadCloser
	ctx context.Context
}

// Read implements [io.Reader].
func (r cancellableRows) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.ReadCloser.Read(p)
}
