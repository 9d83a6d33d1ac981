package api

import (
	"context"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/budget"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// unknownBatonWait limits the wait of a request that may continue a write transaction. It is well below the default
// limit between a transaction's requests, but lets an active transaction show that it continues with another request.
const unknownBatonWait = 250 * time.Millisecond

// queueSQL lets a large request wait for its turn before its body is read.
//
// Unless batonKnown is set, the unread part may hold a baton. The request then waits only briefly if a write transaction
// stays idle meanwhile, because that transaction would expire while the requests ahead wait for its lock.
func (s *Server) queueSQL(r *http.Request, claim *budget.Claim, q SQLRequest, batonKnown bool) {
	// The requests of an HTTP/2 connection share a receive window, so an unread body would block those ahead of it.
	if r.ProtoMajor != 1 {
		return
	}
	ctx, endWait := context.WithCancel(r.Context())
	defer endWait()
	if !batonKnown {
		arrived := time.Now()
		check := time.AfterFunc(unknownBatonWait, func() {
			if s.writerIdleSince(q.Database, arrived) {
				endWait()
			}
		})
		defer check.Stop()
	}
	copies := int64(1)
	if q.Form == hrana.FormCursor {
		copies = 2 // The node also holds the equivalent pipeline.
	}
	claim.Queue(ctx, r.ContentLength, copies)
}

// writerIdleSince reports whether a transaction that may write to the database has had no response from this server
// since the given time.
func (s *Server) writerIdleSince(database string, since time.Time) bool {
	for baton, value := range s.transactions.Range {
		tx := value.(openTransaction)
		if tx.database == database && !tx.responded.After(since) && !hrana.ParseBaton(baton.(string)).ReadOnly {
			return true
		}
	}
	return false
}
