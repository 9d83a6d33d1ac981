package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Backfill requests that all rows of the given tables be sent again to the named sink (a consumer of row
// changes, such as a webhook). The node must be the primary, unless [Client.Forward] is set. Backfill does not
// wait for the rows to be delivered.
func (c *Client) Backfill(ctx context.Context, db, sink string, tables []string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, databasePath(db, "backfill"),
		url.Values{"sink": {sink}, "table": tables, "timeout": {timeout.String()}})
}
