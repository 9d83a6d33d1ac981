package api

import (
	"context"
	"time"
)

// Deleted is the result of deleting a database.
type Deleted struct {
	Database string `json:"database"`
	// Incarnation is the ID by which "lsnode restore --incarnation" selects the deleted database, as 16 hex digits.
	Incarnation string `json:"incarnation"`
	Archived    bool   `json:"archived"` // the archive is known to have the database
	// Pending names the nodes that have not removed the database yet. Each does so before it becomes ready.
	// Ephemeral replicas are not awaited, and never listed.
	Pending []string   `json:"pending,omitempty"`
	Kept    []KeptFile `json:"kept,omitempty"`
	// Warning is set if the archive has not recorded the deletion yet.
	Warning string `json:"warning,omitempty"`
}

// KeptFile is a file at a deleted database's path that was left alone because it is not the replica, for example
// after "lsnode release".
type KeptFile struct {
	Node string `json:"node"`
	Path string `json:"path"`
}

// Delete unregisters a database and removes it from all nodes. The archive keeps it for the retention period. The node
// must be the primary, unless [Client.Forward] is set.
func (c *Client) Delete(ctx context.Context, db string, timeout time.Duration) (Deleted, error) {
	return postAs[Deleted](ctx, c, databasePath(db, "delete"), timeoutQuery(timeout))
}
