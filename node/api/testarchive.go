package api

import (
	"context"
	"net/http"
	"time"
)

// ArchiveTester is a [Backend] that can try its archive out.
type ArchiveTester interface {
	// TestArchive restores the newest archived state of a database for real, into
	// nothing, and returns up to where that went well. Where ctx ends first it goes on all
	// the same. Only the primary can have it done. Errors: ErrNotPrimary,
	// ErrUnknownDatabase, ErrNotServed, ErrRefused (there is no archive), the archive's,
	// ctx's.
	TestArchive(ctx context.Context, db string) (ArchiveTested, error)
}

// ArchiveTested is the answer to a wish to try the archive out.
type ArchiveTested struct {
	Database string `json:"database"`
	TXID     string `json:"txid"`    // up to which it was restored, 16 hex digits
	Archive  string `json:"archive"` // URL
}

func (s *Server) testArchive(w http.ResponseWriter, r *http.Request) {
	b, ok := s.cfg.Backend.(ArchiveTester)
	if !ok {
		writeError(w, http.StatusConflict, "there is no archive here to try out")
		return
	}
	s.change(w, r, func(ctx context.Context) (any, error) { return b.TestArchive(ctx, r.PathValue("name")) })
}

// TestArchive restores the newest archived state of a database for real, into nothing.
// The node must be the primary.
func (c *Client) TestArchive(ctx context.Context, db string, timeout time.Duration) (ArchiveTested, error) {
	return postAs[ArchiveTested](ctx, c, pathOf(db, "test-archive"), within(timeout))
}
