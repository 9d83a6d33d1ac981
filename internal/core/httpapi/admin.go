package httpapi

// This file has the handlers of the administrative requests that only pass their parameters to the node.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
)

func (s *Server) accept(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Accept == nil {
		notFound(w, r)
		return
	}
	s.runChange(w, r, func(context.Context) (any, error) { return s.cfg.Accept(r.URL.Query().Get("database")) })
}

func (s *Server) backfill(ctx context.Context, r *http.Request) error {
	query := r.URL.Query()
	if query.Get("sink") == "" || len(query["table"]) == 0 {
		return fmt.Errorf("%w: a backfill requires the parameters sink and table", api.ErrInvalid)
	}
	if s.cfg.Changes == nil {
		return fmt.Errorf("%w: this node has no sinks", api.ErrRefused)
	}
	return s.cfg.Changes.Backfill(ctx, r.PathValue("name"), query.Get("sink"), query["table"])
}

// deleteDatabase unregisters a database and deletes its files.
func (s *Server) deleteDatabase(w http.ResponseWriter, r *http.Request) {
	s.runChange(w, r, func(ctx context.Context) (any, error) {
		return s.cfg.Backend.Delete(ctx, r.PathValue("name"))
	})
}

func (s *Server) rotate(w http.ResponseWriter, r *http.Request) {
	var body httpwire.RotateBody
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil && !errors.Is(err, io.EOF) {
		// Do not include the decoder's error, which may quote the token.
		writeError(w, http.StatusBadRequest, `token: the body must be empty or JSON of the form {"token":"lsn1-…"}`)
		return
	}
	// The cluster token grants access to every database, which an admin token must not be able to gain.
	if sum, given := bearer(r); body.Token != "" && !s.authorized(needCluster, sum, given) {
		writeError(w, http.StatusForbidden, "choosing the new token requires the current cluster token; "+
			"use that token, or rotate to a random one")
		return
	}
	query := r.URL.Query()
	want := api.Rotate{Token: body.Token, Force: query.Get("force") == "true", Cancel: query.Get("cancel") == "true"}
	s.runChange(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.RotateToken(ctx, want) })
}

func (s *Server) snapshot(w http.ResponseWriter, r *http.Request) {
	snapshot := s.cfg.Backend.Snapshot
	if r.URL.Query().Get("new_disk") == "true" {
		snapshot = s.cfg.Backend.SnapshotToNewDisk
	}
	s.runChange(w, r, func(ctx context.Context) (any, error) { return snapshot(ctx, r.PathValue("name")) })
}

func (s *Server) testArchive(w http.ResponseWriter, r *http.Request) {
	s.runChange(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.TestArchive(ctx, r.PathValue("name")) })
}

func (s *Server) drill(w http.ResponseWriter, r *http.Request) {
	if kind := r.URL.Query().Get("kind"); kind != "kill" {
		writeError(w, http.StatusBadRequest, "drill: specify ?kind=kill; for a switchover, use POST /v1/switchover")
		return
	}
	s.runChange(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.Drill(ctx) })
}
