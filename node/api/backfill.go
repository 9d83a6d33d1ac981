package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

func (s *Server) backfill(ctx context.Context, r *http.Request) error {
	query := r.URL.Query()
	if query.Get("sink") == "" || len(query["table"]) == 0 {
		return fmt.Errorf("%w: a backfill requires the parameters sink and table", ErrInvalid)
	}
	if s.cfg.Changes == nil {
		return fmt.Errorf("%w: this node has no sinks", ErrRefused)
	}
	return s.cfg.Changes.Backfill(ctx, r.PathValue("name"), query.Get("sink"), query["table"])
}

// Backfill requests that all rows of the given tables be sent again to the named sink (a consumer of row
// changes, such as a webhook). The node must be the primary, unless [Client.Forward] is set. Backfill does not
// wait for the rows to be delivered.
func (c *Client) Backfill(ctx context.Context, db, sink string, tables []string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, databasePath(db, "backfill"),
		url.Values{"sink": {sink}, "table": tables, "timeout": {timeout.String()}})
}
