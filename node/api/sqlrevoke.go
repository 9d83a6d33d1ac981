package api

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// When a token is revoked, SQL that is in progress gets a grace period, so that a rotation does not fail
// the commit of a client that already has the new token. The periods equal the default time limits of a
// write transaction.
const (
	// statementGrace is how long a running pipeline may continue before it is interrupted.
	statementGrace = 10 * time.Second
	// transactionGrace is how long a client has to continue an open transaction with a valid token.
	transactionGrace = 2 * time.Second
)

// rollbackTimeout bounds the request that rolls back the transaction of a revoked token.
const rollbackTimeout = 30 * time.Second

// doSQL runs a pipeline and interrupts it if it is still running a grace period after its token was revoked. The
// rows of a cursor can be read until the caller calls done.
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
	// A cursor commits nothing, so it needs no grace period.
	release = s.cfg.Access.watch(valid, func() { cancel(ErrRevoked) })
	resp.Rows = cancellableRows{resp.Rows, ctx}
	return resp, func() {
		release()
		cancel(nil)
	}, err
}

// watchTransaction arranges for the transaction that a pipeline left open to be rolled back if the
// pipeline's token is revoked.
//
// A transaction is identified by a baton, which every request replaces. If the client has continued with a
// valid token, through this node or another, the baton recorded here is stale and the rollback has no
// effect.
func (s *Server) watchTransaction(q SQLRequest, resp SQLAnswer, valid func() bool) {
	baton := resp.Open
	q = SQLRequest{Database: q.Database, Write: q.Write} // the worker accepts a baton only with the same values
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

// forgetTransaction cancels the rollback that watchTransaction arranged for a baton, if there is one.
func (s *Server) forgetTransaction(baton string) {
	if stop, found := s.transactions.LoadAndDelete(baton); found {
		stop.(func())()
	}
}

// rollBack closes the Hrana stream that baton identifies, which rolls back the stream's transaction.
func (s *Server) rollBack(q SQLRequest, baton string) {
	s.forgetTransaction(baton)
	ctx, cancel := context.WithTimeout(context.Background(), rollbackTimeout)
	defer cancel()
	var err error
	if q.Pipeline, err = json.Marshal(hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "close"}}}); err == nil {
		_, err = s.cfg.SQL.Do(ctx, q)
	}
	if err != nil {
		s.cfg.Logger.Warn("roll back the SQL transaction of a revoked token; it ends at its time limit instead",
			"database", q.Database, "error", err)
	}
}

// cancellableRows are the rows of a cursor. Once ctx has ended, not even buffered rows can be read.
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
