package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// These grace periods let a client finish a write that it started just before its token was revoked. The values
// match the default limits of a write transaction: 10 seconds in total, and 2 seconds idle.
const (
	// statementGrace is how long an SQL request may keep running after its token was revoked.
	statementGrace = 10 * time.Second
	// transactionGrace is how long an open transaction survives after its token was revoked. It is rolled back
	// unless the client continues it with a valid token within that time.
	transactionGrace = 2 * time.Second
)

// rollbackTimeout limits the internal request that rolls back a transaction whose token was revoked.
const rollbackTimeout = 30 * time.Second

// doSQL runs an SQL request. If the client's token is revoked during execution, the request gets a grace period
// before it is interrupted.
//
// The caller must call the returned function when it has finished reading the response.
func (s *Server) doSQL(ctx context.Context, q SQLRequest, valid func() bool) (_ SQLAnswer, done func(), _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	release := s.cfg.Access.watch(valid, func() { time.AfterFunc(s.statementGrace, func() { cancel(api.ErrRevoked) }) })
	resp, err := s.cfg.SQL.Do(ctx, q)
	release()
	s.forgetTransaction(resp.Continued)
	if resp.Open != "" {
		s.watchTransaction(q, resp, valid)
	}
	if resp.Rows == nil {
		return resp, func() { cancel(nil) }, err
	}
	// If the client's token is revoked, stop streaming the rows immediately. A running statement gets a grace
	// period so that it can commit, but streaming rows commits nothing.
	release = s.cfg.Access.watch(valid, func() { cancel(api.ErrRevoked) })
	resp.Rows = cancellableRows{resp.Rows, ctx}
	return resp, func() {
		release()
		cancel(nil)
	}, err
}

// openTransaction describes an SQL transaction that a response of this server has left open.
type openTransaction struct {
	database string
	unwatch  func() // cancels the expiry and the rollback that a revocation would cause
}

// watchTransaction arranges for an open SQL transaction to be rolled back if the client's token is revoked.
//
// The rollback follows a grace period. During that period, a client with a new token can save the transaction
// by continuing it through any node. Doing so replaces the transaction's single-use handle, so the scheduled
// rollback no longer finds the transaction.
func (s *Server) watchTransaction(q SQLRequest, resp SQLAnswer, valid func() bool) {
	baton := resp.Open
	// If the client's token is revoked, q is reused to roll back the client's open transaction. Keep only the
	// Database and Write fields. The SQL backend finds the transaction only if both match the original request.
	q = SQLRequest{Database: q.Database, Write: q.Write}
	release := s.cfg.Access.watch(valid, func() {
		time.AfterFunc(s.transactionGrace, func() { s.rollBack(q, baton) })
	})
	expiry := time.AfterFunc(resp.OpenFor, func() {
		s.transactions.Delete(baton)
		release()
	})
	s.transactions.Store(baton, openTransaction{database: q.Database, unwatch: func() {
		expiry.Stop()
		release()
	}})
}

// forgetTransaction undoes watchTransaction, so that revoking the client's token no longer rolls back an open
// SQL transaction. The baton is the transaction's handle. An unknown baton is ignored.
func (s *Server) forgetTransaction(baton string) {
	if tx, found := s.transactions.LoadAndDelete(baton); found {
		tx.(openTransaction).unwatch()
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
