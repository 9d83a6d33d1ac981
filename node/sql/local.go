package sql

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// writable returns the current primary session if requests may write in it, and nil otherwise. During a
// handover only requests in an open transaction, as indicated by open, may write.
func (s *Service) writable(open bool) *role.Session {
	t := s.Session()
	if t == nil || s.Current() != cluster.RolePrimary || !s.termActive(t) || t.Leaving.Load() && !open {
		return nil
	}
	return t
}

// termActive reports whether t is still the node's current, valid term as primary.
func (s *Service) termActive(t *role.Session) bool {
	return t.Ctx.Err() == nil && t.Valid() && s.Session() == t
}

// runLocal runs a request in this node's worker. The primary runs any request; other nodes return
// errRefused for one that writes. open means that the request continues a transaction.
func (s *Service) runLocal(ctx context.Context, q api.SQLRequest, open bool) (*outcome, error) {
	term, d := s.writable(open), s.Databases.Known(q.Database)
	if d == nil && term != nil {
		return nil, &api.SQLError{Status: http.StatusNotFound, Code: "NO_DATABASE",
			Message: fmt.Sprintf("%s: %v", q.Database, api.ErrUnknownDatabase)}
	}
	if d == nil {
		return nil, fmt.Errorf("%w: this node has no database %s", errRefused, q.Database)
	}
	begun, seen := dbfile.Clock(), d.Progress.MaxVisible()
	task := worker.Task{
		Node: s.Cluster.Self(), Path: d.Path, Primary: term != nil, Write: q.Write, Form: q.Form, Time: q.Time,
		Limits: worker.Limits{Idle: s.Config.SQLIdle, Time: s.Config.SQLTime, Memory: s.Config.SQLMemory},
	}
	answer, err := s.worker.Run(ctx, task, q.Pipeline, func() bool { return term == nil || s.termActive(term) })
	switch {
	case errors.Is(err, worker.ErrUnavailable):
		return nil, fmt.Errorf("%w: %w", errRefused, err)
	case err != nil && (term == nil || !q.Write):
		return nil, &api.SQLError{Status: http.StatusInternalServerError, Code: "READ_FAILED",
			Message: fmt.Sprintf("the process that was reading has ended, and nothing was changed: did it take too much memory? %v",
				err)}
	case err != nil:
		return nil, err
	case answer.Status == worker.StatusNeedsPrimary:
		return nil, fmt.Errorf("%w: this node is not primary", errRefused)
	case answer.Status == http.StatusServiceUnavailable:
		return nil, &api.SQLError{Status: answer.Status, Code: hrana.Busy, Message: string(answer.Body)}
	case answer.Status != http.StatusOK:
		return nil, &api.SQLError{Status: http.StatusBadRequest, Code: hrana.BadRequest, Message: string(answer.Body)}
	case answer.Rows != nil:
		return &outcome{rows: answer.Rows, at: seen}, nil
	case !answer.Commits:
		return &outcome{body: answer.Body, at: seen}, nil
	}
	return &outcome{body: answer.Body, at: s.capturedPosition(ctx, d, term), confirm: func(ctx context.Context) error {
		if q.NoWait {
			return nil
		}
		if _, err := s.host.Confirm(ctx, q.Database, begun); err != nil || !q.Archived {
			return err
		}
		return s.host.Archived(ctx, q.Database)
	}}, nil
}

// capturedPosition returns a position that includes the commit just made, or the zero position if the term
// ended or capture failed.
func (s *Service) capturedPosition(ctx context.Context, d *database.Database, term *role.Session) (none walstream.Position) {
	pos, err := d.Flush(ctx)
	if err != nil || pos.Epoch != term.Epoch || !s.termActive(term) {
		return none
	}
	return pos
}

// Drain prepares for a handover. It gives open transactions up to drainTimeout to finish, or until ctx is
// canceled, and then kills the worker.
func (s *Service) Drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	s.worker.Drain(ctx)
}

// Kill kills the worker immediately. It is called before the databases are fenced.
func (s *Service) Kill() { s.worker.Kill() }
