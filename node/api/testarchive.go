package api

import (
	"context"
	"net/http"
	"time"
)

// ArchiveTester is a [Backend] that can run a test restore of its archive.
type ArchiveTester interface {
	// TestArchive restores the newest archived state of a database, discards the output, and returns the TXID
	// that it reached. The restore continues even if ctx ends first. It requires the primary. Errors:
	// ErrNotPrimary, ErrUnknownDatabase, ErrNotServed, ErrRefused (no archive is configured), an archive error,
	// ctx.Err().
	TestArchive(ctx context.Context, db string) (ArchiveTested, error)
}

// ArchiveTested is the result of a test restore.
type ArchiveTested struct {
	Database string `json:"database"`
	TXID     string `json:"txid"`    // the TXID that the restore reached (the lowest of all archive destinations), 16 hex digits
	Archive  string `json:"archive"` // URLs of the archive's destinations, separated by commas
}

func (s *Server) testArchive(w http.ResponseWriter, r *http.Request) {
	b, ok := s.cfg.Backend.(ArchiveTester)
	if !ok {
		writeError(w, http.StatusConflict, "test restore: this node has no archive")
		return
	}
	s.runChange(w, r, func(ctx context.Context) (any, error) { return b.TestArchive(ctx, r.PathValue("name")) })
}

// TestArchive runs a test restore of a database's newest archived state and discards the output. The node
// must be the primary, unless [Client.Forward] is set.
func (c *Client) TestArchive(ctx context.Context, db string, timeout time.Duration) (ArchiveTested, error) {
	return postAs[ArchiveTested](ctx, c, databasePath(db, "test-archive"), timeoutQuery(timeout))
}
