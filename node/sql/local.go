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

// writable returns this node's session as primary, or nil if a request may not write now. The parameter
// open says that the request continues an open transaction. Only such requests may write while the primary
// role is being handed over.
func (s *Service) writable(open bool) *role.Session {
	t := s.Session()
	if t == nil || s.Current() != cluster.RolePrimary || !s.termActive(t) || t.Leaving.Load() && !open {
		return nil
	}
	return t
}

// termActive reports whether t is still this node's current, valid session as primary.
func (s *Service) termActive(t *role.Session) bool {
	return t.Ctx.Err() == nil && t.Valid() && s.Session() == t
}

// runLocal runs a request in this node's SQL worker. The parameter open says that the request continues a
// transaction. runLocal returns errRefused if the worker is unavailable. It also does so if this node
// cannot write and either the request needs the primary or the node lacks the database.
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

// capturedPosition makes the node capture the database's latest commits, and returns a position that
// includes the commit just made. It returns the zero position if capturing fails or this node's session as
// primary has ended.
func (s *Service) capturedPosition(ctx context.Context, d *database.Database, term *role.Session) (none walstream.Position) {
	pos, err := d.Flush(ctx)
	if err != nil || pos.Epoch != term.Epoch || !s.termActive(term) {
		return none
	}
	return pos
}

// Drain prepares for handing the primary role over. It waits until open transactions finish, drainTimeout
// passes or ctx is canceled, and then kills the worker.
func (s *Service) Drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	s.worker.Drain(ctx)
}

// Kill kills the SQL worker immediately. It is called before the databases are fenced (closed to writes).
func (s *Service) Kill() { s.worker.Kill() }
