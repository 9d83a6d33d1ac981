package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Point names a point in the past of a database: by exactly one of TXID and Time.
type Point struct {
	TXID walstream.TXID // the commit of that number was the last one
	Time time.Time      // the last commit was the newest one not after it
	// Before takes the nearest point before where the archive has not got that very one.
	Before bool
}

// values returns the point as a query has it.
func (p Point) values() url.Values {
	query := url.Values{}
	if p.Before {
		query.Set("or_before", "true")
	}
	if p.TXID != 0 {
		query.Set("txid", p.TXID.String())
	} else {
		query.Set("timestamp", p.Time.UTC().Format(time.RFC3339Nano))
	}
	return query
}

// pointOf is the inverse of values.
func pointOf(query url.Values) (p Point, err error) {
	p.Before = query.Get("or_before") == "true"
	txid, at := query.Get("txid"), query.Get("timestamp")
	switch {
	case (txid == "") == (at == ""):
		return p, errors.New("name the point with either ?timestamp=RFC3339 or ?txid= and 16 hex digits")
	case txid != "":
		p.TXID, err = walstream.ParseTXID(txid)
		if err == nil && p.TXID == 0 {
			err = errors.New("txid: the first one is 1")
		}
		return p, err
	}
	if p.Time, err = time.Parse(time.RFC3339Nano, at); err != nil || p.Time.IsZero() {
		return p, errors.New("timestamp=" + at + ": want RFC 3339, such as 2006-01-02T15:04:05Z")
	}
	return p, nil
}

// RolledBack is the answer to a rollback.
type RolledBack struct {
	Database string `json:"database"`
	From     string `json:"from"`     // TXID of the state that was left; of a preview: of the present one
	To       string `json:"to"`       // TXID of the state whose content is there again
	Time     string `json:"time"`     // of that state's last commit, RFC 3339
	TXID     string `json:"txid"`     // of the transaction that did it; empty in a preview
	Bookmark string `json:"bookmark"` // of a position that has it; empty in a preview
	Pages    int    `json:"pages"`    // that it changed
}

func (s *Server) rollback(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	to, err := pointOf(query)
	if err != nil {
		writeError(w, http.StatusBadRequest, "rollback: "+err.Error())
		return
	}
	s.change(w, r, func(ctx context.Context) (any, error) {
		return s.cfg.Backend.Rollback(ctx, r.PathValue("name"), to, query.Get("preview") == "true")
	})
}

// Rollback puts a database back to an earlier point, on the primary, as a new
// transaction on top of what there is. preview: nothing is done, and the answer
// says what would be.
func (c *Client) Rollback(ctx context.Context, db string, to Point, preview bool,
	timeout time.Duration) (RolledBack, error) {
	query := to.values()
	query.Set("timeout", timeout.String())
	if preview {
		query.Set("preview", "true")
	}
	return postAs[RolledBack](ctx, c, pathOf(db, "rollback"), query)
}
