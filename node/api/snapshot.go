package api

import (
	"context"
	"net/http"
	"time"
)

// Snapshotted is the answer to a wish for a snapshot: which boundary of a database
// the archive holds whole.
type Snapshotted struct {
	Database string `json:"database"`
	TXID     string `json:"txid"`     // 16 hex digits
	Checksum string `json:"checksum"` // of the database at TXID, 16 hex digits
	Archive  string `json:"archive"`  // URL
}

func (s *Server) snapshot(w http.ResponseWriter, r *http.Request) {
	s.change(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.Snapshot(ctx, r.PathValue("name")) })
}

// Snapshot writes a database whole to the archive, on the primary, with
// everything that was committed before the call.
func (c *Client) Snapshot(ctx context.Context, db string, timeout time.Duration) (Snapshotted, error) {
	return postAs[Snapshotted](ctx, c, pathOf(db, "snapshot"), within(timeout))
}
