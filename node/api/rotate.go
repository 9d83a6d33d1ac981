package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpwire"
)

// Rotate holds the options for rotating the cluster token.
type Rotate struct {
	// Token is the new token. If it is empty and a rotation is in progress, that rotation continues. If it is
	// empty otherwise, a random token is generated.
	Token string
	Force bool // proceed without unresponsive members, which must be given the new token manually
	// Cancel cancels the rotation in progress instead of starting one. That is possible only until the nodes
	// begin to use the new token.
	Cancel bool
}

// Rotated is the response to a rotation of the cluster token. KeyID identifies the token now in effect. A
// forced rotation skips unresponsive nodes, which must be given the new token manually.
type Rotated struct {
	KeyID string `json:"key_id"`
	// Left names the members that the rotation skipped.
	Left      []string `json:"left,omitempty"`
	Cancelled bool     `json:"cancelled,omitempty"` // the rotation was canceled and the token is unchanged
}

// Token is the status of the cluster token on one node. It contains no secret.
type Token struct {
	KeyID    string    `json:"key_id"`          // non-secret identifier of this node's token, 16 hex digits
	Error    string    `json:"error,omitempty"` // set if the other nodes reject this node's cluster token
	Rotation *Rotation `json:"rotation,omitempty"`
}

// Rotation describes a token rotation in progress.
type Rotation struct {
	// Phase is "accept" (nodes start accepting both tokens), "use" (they switch to the new token) or "retire"
	// (they drop the old token).
	Phase string `json:"phase"`
	From  string `json:"from"`  // key ID of the old token
	To    string `json:"to"`    // key ID of the new token
	Since string `json:"since"` // when the rotation started, RFC 3339
	By    string `json:"by"`    // name of the node that received the request
	// Waiting and Archive show what a token rotation is waiting for. Waiting names the nodes that have not
	// completed the current phase. Archive is true if the archive has yet to be updated for the new token.
	Waiting []string `json:"waiting"`
	Archive bool     `json:"archive,omitempty"`
	// ArchiveError explains why the token rotation cannot update the archive. The archive identifies its
	// cluster by a value derived from the token, so that value must change too. Only the primary sets this
	// field.
	ArchiveError string `json:"archive_error,omitempty"`
}

// RotateToken replaces the cluster token and returns once every node accepts only the new one, except for
// the nodes listed in [Rotated].Left. If r.Cancel is set, it cancels the rotation in progress instead.
func (c *Client) RotateToken(ctx context.Context, r Rotate, timeout time.Duration) (Rotated, error) {
	query := timeoutQuery(timeout)
	if r.Force {
		query.Set("force", "true")
	}
	if r.Cancel {
		query.Set("cancel", "true")
	}
	var body []byte
	if r.Token != "" {
		var err error
		body, err = json.Marshal(httpwire.RotateBody{Token: r.Token})
		if err != nil {
			return Rotated{}, fmt.Errorf("rotate the cluster's token: %w", err)
		}
	}
	return call[Rotated](ctx, c, request{method: http.MethodPost, path: "/v1/token/rotate", query: query, body: body})
}
