package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Maintenance is what an operator does to a running cluster. Its methods are safe
// for concurrent use.
type Maintenance interface {
	// Pause lets no failover happen by itself from now on: only the node that was
	// primary last is promoted, until Resume. A switchover is possible. It may be
	// called on any node. Errors: ErrNoPrimary (no majority answers), ctx's.
	Pause(ctx context.Context) error

	// Resume lets failovers happen by themselves again. As Pause.
	Resume(ctx context.Context) error

	// Register takes the database in that is at path, and returns once it is captured.
	// One that was unregistered goes on where it was. Only the primary can do it.
	// Errors: ErrNotPrimary, ErrRefused (the name or the path is in use, or the file
	// can't be captured), ctx's; after one the database is not registered.
	Register(ctx context.Context, db, path string) error

	// Unregister lets all nodes leave a database alone, and returns once this one
	// does. The copies stay where they are, closed to writers, the primary's too. Only
	// the primary can do it. Errors: ErrNotPrimary, ErrUnknownDatabase, ctx's.
	Unregister(ctx context.Context, db string) error

	// Reseed lets a follower, by name or ID, compare every page of its copies with
	// the primary's, take those that differ, and fetch whole the copies that can't be
	// opened. It returns once all are current again. It may be called on any node.
	// Errors: ErrUnknownNode, ErrRefused (it is no follower), ctx's.
	Reseed(ctx context.Context, node string) error

	// RotateToken changes the cluster's token and returns once every node goes by the
	// new one alone. It may be called on any node. Errors: ErrRefused, ErrNoPrimary,
	// ctx's: the change goes on then.
	RotateToken(ctx context.Context, r Rotate) (Rotated, error)
}

// Pause says since when no failover happens by itself.
type Pause struct {
	Since string `json:"since"` // RFC 3339
	By    string `json:"by"`    // name of the node on which it was asked for
}

// maintain sets the endpoints that change something and have nothing to answer.
func (s *Server) maintain(change func(path string, h http.HandlerFunc)) {
	act := func(path string, do func(ctx context.Context, r *http.Request) error) {
		change(path, func(w http.ResponseWriter, r *http.Request) {
			s.change(w, r, func(ctx context.Context) (any, error) { return struct{}{}, do(ctx, r) })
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
}

// Pause lets no failover happen by itself; Resume lets them again.
func (c *Client) Pause(ctx context.Context, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/pause", within(timeout))
}

// Resume lets failovers happen by themselves again.
func (c *Client) Resume(ctx context.Context, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/resume", within(timeout))
}

// Reseed lets a follower compare its copies with the primary's and take what differs.
func (c *Client) Reseed(ctx context.Context, node string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/reseed", url.Values{"node": {node}, "timeout": {timeout.String()}})
}

// Register takes a database of the primary's host in.
func (c *Client) Register(ctx context.Context, db, path string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, pathOf(db, "register"), url.Values{"path": {path}, "timeout": {timeout.String()}})
}

// Unregister lets all nodes leave a database alone.
func (c *Client) Unregister(ctx context.Context, db string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, pathOf(db, "unregister"), within(timeout))
}
