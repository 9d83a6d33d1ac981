package httpapi

import (
	"context"
	"net/http"

	"github.com/lsnode/lsnode/node/api"
)

// Maintenance is the set of maintenance operations on a running cluster. Its methods are safe for
// concurrent use.
type Maintenance interface {
	// Pause disables automatic failover until Resume is called. Meanwhile only the most recent primary can be
	// promoted, unless it has been removed from the cluster. A switchover is still possible. Pause may be
	// called on any node. Errors: ErrNoPrimary (no quorum responds), ctx.Err().
	Pause(ctx context.Context) error

	// Resume re-enables automatic failover. It may be called on any node and returns the same errors as Pause.
	Resume(ctx context.Context) error

	// Register starts replicating the database at path, and returns once its commits are being captured. A
	// database that was unregistered earlier resumes from its previous position. Register must be called on the
	// primary. Errors: ErrNotPrimary, ErrRefused (the name or path is in use, or the file cannot be
	// replicated), ctx.Err(). If Register fails partway, it tries to undo the registration.
	Register(ctx context.Context, db, path string) error

	// Unregister stops replication of a database on all nodes, and returns once this node has closed the
	// database. The files remain in place and are read-only, even on the primary. Unregister must be called on
	// the primary. Errors: ErrNotPrimary, ErrUnknownDatabase, ctx.Err().
	Unregister(ctx context.Context, db string) error

	// Delete unregisters a database, unless it is unregistered already, and removes it from all nodes. The name can
	// then be used for a new database. The archive keeps the deleted one for the retention period. Delete must be
	// called on the primary. Errors: ErrNotPrimary, ErrUnknownDatabase, ErrRefused (a member is too old, or the last
	// commits cannot be archived), ctx.Err().
	Delete(ctx context.Context, db string) (api.Deleted, error)

	// Reseed makes a follower, given by name or ID, compare every page of its replicas with the primary's and
	// fetch the pages that differ. Replicas that cannot be opened are fetched in full. Reseed returns once all
	// replicas are up to date, and may be called on any node. Errors: ErrUnknownNode, ErrRefused (the node
	// reported an error, for example because it is not a follower), a connection error, ctx.Err().
	Reseed(ctx context.Context, node string) error

	// RotateToken replaces the cluster token and returns once every node accepts only the new one. With
	// r.Force, it skips unresponsive nodes. With r.Cancel, it cancels the rotation in progress instead. It may
	// be called on any node. Errors: ErrRefused, ErrNoPrimary, ctx.Err(). A rotation that has started continues
	// in the background if ctx ends first.
	RotateToken(ctx context.Context, r api.Rotate) (api.Rotated, error)
}

// addMaintenanceRoutes passes the path and handler of each of these endpoints to the callback: pause, resume,
// reseed, leave, register, unregister, delete and backfill. On success, all but delete respond with an
// empty JSON object.
func (s *Server) addMaintenanceRoutes(add func(path string, h http.HandlerFunc)) {
	act := func(path string, do func(ctx context.Context, r *http.Request) error) {
		add(path, func(w http.ResponseWriter, r *http.Request) {
			s.runChange(w, r, func(ctx context.Context) (any, error) { return struct{}{}, do(ctx, r) })
		})
	}
	b := s.cfg.Backend
	act("/v1/pause", func(ctx context.Context, _ *http.Request) error { return b.Pause(ctx) })
	act("/v1/resume", func(ctx context.Context, _ *http.Request) error { return b.Resume(ctx) })
	act("/v1/reseed", func(ctx context.Context, r *http.Request) error { return b.Reseed(ctx, r.URL.Query().Get("node")) })
	act("/v1/leave", func(ctx context.Context, _ *http.Request) error { return b.Leave(ctx) })
	act("/v1/databases/{name}/register", func(ctx context.Context, r *http.Request) error {
		return b.Register(ctx, r.PathValue("name"), r.URL.Query().Get("path"))
	})
	act("/v1/databases/{name}/unregister", func(ctx context.Context, r *http.Request) error {
		return b.Unregister(ctx, r.PathValue("name"))
	})
	add("/v1/databases/{name}/delete", s.deleteDatabase)
	act("/v1/databases/{name}/backfill", s.backfill)
}
