package api

import (
	"context"
	"time"
)

// ArchiveTested is the result of a test restore.
type ArchiveTested struct {
	Database string `json:"database"`
	TXID     string `json:"txid"`    // the TXID that the restore reached (the lowest of all archive destinations), 16 hex digits
	Archive  string `json:"archive"` // URLs of the archive's destinations, separated by commas
}

// TestArchive runs a test restore of a database's newest archived state and discards the output. The node
// must be the primary, unless [Client.Forward] is set.
func (c *Client) TestArchive(ctx context.Context, db string, timeout time.Duration) (ArchiveTested, error) {
	return postAs[ArchiveTested](ctx, c, databasePath(db, "test-archive"), timeoutQuery(timeout))
}
