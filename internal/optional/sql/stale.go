package sql

// A replica that was last current more than --max-lag ago runs no request, except in an open transaction.

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

var errStale = fmt.Errorf("%w: the replica is older than --max-lag", errRefused)

// isStale reports whether this node has a replica of a database, and that replica is too old.
func (s *Service) isStale(name string) bool {
	d := s.Databases.Known(name)
	return d != nil && !s.Recent(d)
}

// awaitRecent waits while the replica of a database is too old. It returns false if ctx is done first.
func (s *Service) awaitRecent(ctx context.Context, name string) bool {
	for s.isStale(name) {
		if !backoff.Sleep(ctx, pollInterval) {
			return false
		}
	}
	return true
}

// explainStale adds to a NO_PRIMARY error why the local replica could not serve the request either.
func (s *Service) explainStale(q httpapi.SQLRequest, err error) error {
	refusal, ok := errors.AsType[*api.SQLError](err)
	if !ok || refusal.Code != hrana.NoPrimary || !s.isStale(q.Database) {
		return err
	}
	explained := *refusal
	explained.Message += fmt.Sprintf("; this node's replica serves no reads either, because it was not current within --max-lag (%s)",
		s.Config.MaxLag)
	return &explained
}
