package api

import (
	"context"
	"time"
)

// Snapshotted is the response to a snapshot request. It identifies the snapshot that the archive now holds.
type Snapshotted struct {
	Database string `json:"database"`
	TXID     string `json:"txid"`     // last transaction in the snapshot, 16 hex digits
	Checksum string `json:"checksum"` // database checksum at TXID, 16 hex digits
	Archive  string `json:"archive"`  // URL of the first archive destination that completed the snapshot
	// Initialized lists the URLs of the empty destinations in which [Client.SnapshotToNewDisk] started a new
	// archive.
	Initialized []string `json:"initialized,omitempty"`
}

// Snapshot writes a full snapshot of a database to the archive, including everything committed before the
// call. The node must be the primary, unless [Client.Forward] is set.
func (c *Client) Snapshot(ctx context.Context, db string, timeout time.Duration) (Snapshotted, error) {
	return postAs[Snapshotted](ctx, c, databasePath(db, "snapshot"), timeoutQuery(timeout))
}

// SnapshotToNewDisk is like [Client.Snapshot], but is meant for use after the archive's disk was replaced. It
// starts a new archive in each destination that is empty. Normally the node refuses to do that, because the
// disk may just be unmounted.
func (c *Client) SnapshotToNewDisk(ctx context.Context, db string, timeout time.Duration) (Snapshotted, error) {
	query := timeoutQuery(timeout)
	query.Set("new_disk", "true")
	return postAs[Snapshotted](ctx, c, databasePath(db, "snapshot"), query)
}
