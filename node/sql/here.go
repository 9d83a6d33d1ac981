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

// writable returns this node's term as primary, if requests may write in it; nil otherwise. While the role
// is handed over only open transactions may go on.
func (s *SQL) writable(open bool) *role.Session {
	t := s.Session()
	if t == nil || s.Now() != cluster.RolePrimary || !s.holds(t) || t.Leaving.Load() && !open {
		return nil
	}
	return t
}

// holds tells whether a term goes on.
func (s *SQL) holds(t *role.Session) bool {
	return t.Ctx.Err() == nil && t.Valid() && s.Session() == t
}

// here has the worker of this node run a request: all of it on the primary, else what only reads. open
// tells that it is part of a transaction.
func (s *SQL) here(ctx context.Context, q api.SQLRequest, open bool) (*outcome, error) {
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
	answer, err := s.worker.Run(ctx, task, q.Pipeline, func() bool { return term == nil || s.holds(term) })
	switch {
	case errors.Is(err, worker.ErrNone):
		return nil, fmt.Errorf("%w: %w", errRefused, err)
	case err != nil && (term == nil || !q.Write):
		return nil, &api.SQLError{Status: http.StatusInternalServerError, Code: "READ_FAILED",
			Message: fmt.Sprintf("the process that was reading has ended, and nothing was changed: did it take too much memory? %v",
				err)}
	case err != nil:
		return nil, err
	case answer.Status == worker.Elsewhere:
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
	return &outcome{body: answer.Body, at: s.captured(ctx, d, term), confirm: func(ctx context.Context) error {
		if q.NoWait {
			return nil
		}
		if _, err := s.host.Confirm(ctx, q.Database, begun); err != nil || !q.Archived {
			return err
		}
		return s.host.Archived(ctx, q.Database)
	}}, nil
}

// captured returns where the database stands with what was just committed; nothing if that is not sure.
func (s *SQL) captured(ctx context.Context, d *database.Database, term *role.Session) (none walstream.Position) {
	pos, err := d.Flush(ctx)
	if err != nil || pos.Epoch != term.Epoch || !s.holds(term) {
		return none
	}
	return pos
}

// End lets open transactions come to their end, for a handover, until ctx ends.
func (s *SQL) End(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, endWait)
	defer cancel()
	s.worker.End(ctx)
}

// Kill ends whatever runs at once, since the databases are to be closed to writers.
func (s *SQL) Kill() { s.worker.Kill() }
