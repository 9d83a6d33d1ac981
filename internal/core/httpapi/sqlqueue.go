package httpapi

import (
	"net/http"

	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// queueSQL lets a large request wait for its turn before its body is read.
//
// Unless batonKnown is set, the unread part may hold a baton. The request then does not wait if a write transaction is
// open, because that transaction would expire while the requests ahead wait for its lock.
func (s *Server) queueSQL(r *http.Request, claim *budget.Claim, q SQLRequest, batonKnown bool) {
	// The requests of an HTTP/2 connection share a receive window, so an unread body would block those ahead of it.
	if r.ProtoMajor != 1 {
		return
	}
	if !batonKnown && s.hasOpenWriter(q.Database) {
		return
	}
	copies := int64(1)
	if q.Form == hrana.FormCursor {
		copies = 2 // The node also holds the equivalent pipeline.
	}
	claim.Queue(r.Context(), r.ContentLength, copies)
}

// hasOpenWriter reports whether a response of this server has left a transaction open that may write to the database.
func (s *Server) hasOpenWriter(database string) bool {
	for baton, tx := range s.transactions.Range {
		if tx.(openTransaction).database == database && !hrana.ParseBaton(baton.(string)).ReadOnly {
			return true
		}
	}
	return false
}
