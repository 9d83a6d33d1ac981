package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Rotate says how to change the cluster's token.
type Rotate struct {
	Token  string // the new one; empty: a random one is made, or the change that is under way goes on
	Force  bool   // go on without members that don't answer: they need the new token by hand
	Cancel bool   // instead: take the change back that is under way, if no node uses the new token yet
}

// Rotated is the answer: every node goes by the token of that key ID, and by no
// other.
type Rotated struct {
	KeyID string `json:"key_id"`
	// Left are the names of the members that the change went on without.
	Left      []string `json:"left,omitempty"`
	Cancelled bool     `json:"cancelled,omitempty"` // the token is the one that it was
}

// Token is what a node tells of the cluster's token: no secret.
type Token struct {
	KeyID    string    `json:"key_id"`          // of the one that this node uses, 16 hex digits
	Error    string    `json:"error,omitempty"` // the other nodes refuse it
	Rotation *Rotation `json:"rotation,omitempty"`
}

// Rotation is a change of the token that is under way.
type Rotation struct {
	Phase string `json:"phase"` // accept, use or retire
	From  string `json:"from"`  // key ID of the old one
	To    string `json:"to"`    // key ID of the new one
	Since string `json:"since"` // RFC 3339
	By    string `json:"by"`    // name of the node on which it was asked for
	// Waiting are the names of the members that have not done the phase yet; Archive
	// says that the archive's proof is not renewed yet.
	Waiting      []string `json:"waiting"`
	Archive      bool     `json:"archive,omitempty"`
	ArchiveError string   `json:"archive_error,omitempty"` // on the primary: why not
}

// rotateBody is what may be in a request: a secret has no place in a URL.
type rotateBody struct {
	Token string `json:"token"`
}

func (s *Server) rotate(w http.ResponseWriter, r *http.Request) {
	var body rotateBody
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil && !errors.Is(err, io.EOF) {
		// the cause may show the secret
		writeError(w, http.StatusBadRequest, `token: the body is to be JSON: {"token":"lsn1-…"}, or nothing`)
		return
	}
	query := r.URL.Query()
	want := Rotate{Token: body.Token, Force: query.Get("force") == "true", Cancel: query.Get("cancel") == "true"}
	s.change(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.RotateToken(ctx, want) })
}

// RotateToken changes the cluster's token, and returns once every node goes by the new
// one alone.
func (c *Client) RotateToken(ctx context.Context, r Rotate, timeout time.Duration) (Rotated, error) {
	query := within(timeout)
	if r.Force {
		query.Set("force", "true")
	}
	if r.Cancel {
		query.Set("cancel", "true")
	}
	var body []byte
	if r.Token != "" {
		var err error
		body, err = json.Marshal(rotateBody{Token: r.Token})
		if err != nil {
			return Rotated{}, fmt.Errorf("change the cluster's token: %w", err)
		}
	}
	return call[Rotated](ctx, c, request{method: http.MethodPost, path: "/v1/token/rotate", query: query, body: body})
}
