package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Pause records when and where automatic failover was paused.
type Pause struct {
	Since string `json:"since"` // when failover was paused, RFC 3339
	By    string `json:"by"`    // name of the node that received the request
}

// Pause disables automatic failover until [Client.Resume] is called.
func (c *Client) Pause(ctx context.Context, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/pause", timeoutQuery(timeout))
}

// Resume re-enables automatic failover.
func (c *Client) Resume(ctx context.Context, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/resume", timeoutQuery(timeout))
}

// Reseed makes a follower compare its replicas with the primary's databases and fetch the pages that
// differ.
func (c *Client) Reseed(ctx context.Context, node string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/reseed", url.Values{"node": {node}, "timeout": {timeout.String()}})
}

// Register starts replicating the database at path on the primary's host.
func (c *Client) Register(ctx context.Context, db, path string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, databasePath(db, "register"), url.Values{"path": {path}, "timeout": {timeout.String()}})
}

// Unregister stops replication of a database on all nodes.
func (c *Client) Unregister(ctx context.Context, db string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, databasePath(db, "unregister"), timeoutQuery(timeout))
}
