package api

import (
	"context"
	"net/http"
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

// deleteDatabase unregisters a database and deletes its files.
func (s *Server) deleteDatabase(w http.ResponseWriter, r *http.Request) {
	s.runChange(w, r, func(ctx context.Context) (any, error) {
		return s.cfg.Backend.Delete(ctx, r.PathValue("name"))
	})
}

// Delete removes a database from all nodes; see [Maintenance.Delete].
func (c *Client) Delete(ctx context.Context, db string, timeout time.Duration) (Deleted, error) {
	return postAs[Deleted](ctx, c, databasePath(db, "delete"), timeoutQuery(timeout))
}
