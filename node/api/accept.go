package api

import (
	"context"
	"net/url"
	"time"
)

// Accepted is the response to [Client.Accept].
type Accepted struct {
	Databases []string `json:"databases"`        // those whose warning was withdrawn
	Hook      bool     `json:"hook,omitempty"`   // a failure of the promote hook was cleared
	Writes    bool     `json:"writes,omitempty"` // the problem of failed write requests was cleared
	Local     bool     `json:"local,omitempty"`  // the named file no longer counts as a stranded tenant, until it changes
	// Malformed lists the databases whose [Structure] no longer fails a check, unless it gets further damage.
	Malformed []string `json:"malformed,omitempty"`
}

// Accept withdraws the node's warning that a database may have lost commits, after its file was replaced or the host was
// reset to a disk image. It also silences the node's finding that a database is malformed. An empty name selects all
// databases, and also clears a failure of the promote hook. It changes no database, but lets the archived commits that a
// disk image has abandoned expire.
func (c *Client) Accept(ctx context.Context, db string, timeout time.Duration) (Accepted, error) {
	return postAs[Accepted](ctx, c, "/v1/accept", url.Values{"database": {db}, "timeout": {timeout.String()}})
}
