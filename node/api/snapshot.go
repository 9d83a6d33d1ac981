package api

import (
	"context"
	"net/http"
	"time"
)

// Snapshotted is the response to a snapshot request. It identifies the snapshot that the archive now holds.
type Snapshotted struct {
	Database string `json:"database"`
	TXID     string `json:"txid"`     // last transaction in the snapshot, 16 hex digits
	Checksum string `json:"checksum"` // database checksum at TXID, 16 hex digits
	Archive  string `json:"archive"`  // URL of the archive
}

func (s *Server) snapshot(w http.ResponseWriter, r *http.Request) {
	s.runChange(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.Snapshot(ctx, r.PathValue("name")) })
}

// Snapshot writes a full snapshot of a database to the archive, including everything committed before the
// call. The node must be the primary.
func (c *Client) Snapshot(ctx context.Context, db string, timeout time.Duration) (Snapshotted, error) {
	return postAs[Snapshotted](ctx, c, databasePath(db, "snapshot"), timeoutQuery(timeout))
}
