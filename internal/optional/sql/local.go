package sql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/sql/prescan"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// The writable method returns the state of this node's current term as primary. It returns nil if SQL writes
// are not allowed on this node now.
//
// During a switchover, only existing transactions may write. The open parameter is true if the request belongs
// to such a transaction.
func (s *Service) writable(open bool) *role.Session {
	t := s.Session()
	if t == nil || s.Current() != cluster.RolePrimary || !s.termActive(t) || t.Phase.Leaving() && !open {
		return nil
	}
	return t
}

// termActive reports whether the term as primary that t describes is still in effect on this node.
func (s *Service) termActive(t *role.Session) bool {
	return t.Ctx.Err() == nil && t.Valid() && s.Session() == t
}

// runLocal runs a request in this node's SQL worker process. The open argument is true if the request continues
// a transaction.
//
// It returns errRefused if the request had no effect and the caller should try another node. For example, the
// worker may be unavailable, the request may need the primary, or a follower may lack the database.
func (s *Service) runLocal(ctx context.Context, q httpapi.SQLRequest, summary prescan.Summary, open bool) (*outcome, error) {
	s.awaitGuard(ctx)
	out, err := s.runInWorker(ctx, q, summary, open)
	if err == nil && out.confirm != nil && out.at.IsZero() && !q.NoWait {
		s.locate(ctx, q.Database, out)
	}
	return out, err
}

// awaitGuard waits while the guard would kill any SQL worker. Afterwards, the node has normally either renewed its
// lease or stopped being primary.
func (s *Service) awaitGuard(ctx context.Context) {
	for s.Shared.Guard.KillsWorker() && ctx.Err() == nil {
		time.Sleep(pollInterval)
	}
}

// locate finds a position for commits whose term ended before they were captured, as in a switchover. Without a
// position, the client could not read its own write. Confirming the commits yields one, so locate does that early.
func (s *Service) locate(ctx context.Context, name string, out *outcome) {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	bookmark, err := s.host.Confirm(ctx, name, out.begun)
	if err == nil {
		out.at, err = walstream.ParseBookmark(bookmark)
	}
	if err != nil {
		out.confirm = func(context.Context) error { return err }
	}
}

// runInWorker is like [Service.runLocal], but may leave the position of a commit unknown. A switchover waits for it,
// so it must not wait for the switchover.
func (s *Service) runInWorker(ctx context.Context, q httpapi.SQLRequest, summary prescan.Summary, open bool) (*outcome, error) {
	term, d := s.writable(open), s.Databases.Known(q.Database)
	if d == nil && term != nil {
		return nil, &api.SQLError{Status: http.StatusNotFound, Code: "NO_DATABASE",
			Message: fmt.Sprintf("%s: %v", q.Database, api.ErrUnknownDatabase)}
	}
	if d == nil {
		return nil, fmt.Errorf("%w: this node has no database %s", errRefused, q.Database)
	}
	if !open && !s.Recent(d) {
		return nil, errStale
	}
	release, err := s.reserve(ctx, q.Pipeline, summary, open)
	if err != nil {
		return nil, err
	}
	defer release()
	mayWrite := term != nil && q.Write
	var (
		begun int64
		after walstream.TXID
	)
	if mayWrite {
		begun = dbfile.Clock()
		if before := d.Progress.MaxVisible(); before.Epoch == term.Epoch {
			after = before.TXID
		}
		s.writing.Add(1)
		defer s.writing.Add(-1)
	}
	task := worker.Task{
		Node: s.Cluster.Self(), Path: d.Path, Primary: term != nil, Write: q.Write, Open: open, Form: q.Form, Time: q.Time,
		Limits:      worker.Limits{Idle: s.Config.SQLIdle, Time: s.Config.SQLTime, Memory: s.Config.SQLMemory},
		DataVersion: s.dataVersion(ctx, d, term, q.Pipeline),
	}
	allowed := func() bool { return term == nil || s.termActive(term) && (open || !term.Phase.Leaving()) }
	answer, err := s.worker.Run(ctx, task, q.Pipeline, allowed)
	if err != nil {
		return nil, workerError(err, mayWrite)
	}
	if answer.Status != http.StatusOK {
		return nil, rejection(answer)
	}
	out := &outcome{body: answer.Body, rows: answer.Rows, length: answer.Length}
	if !answer.Commits {
		out.at = s.readPosition(d, q, answer.Body)
		return out, nil
	}
	at := s.capturedPosition(ctx, d, term)
	out.begun, out.after, out.at = begun, after, at
	out.confirm = func(ctx context.Context) error { return s.confirm(ctx, q, d, begun, at) }
	return out, nil
}

// readPosition returns a position that includes the commits that a finished request has read. On the primary, those may
// not be captured yet, also during a switchover. If capture is stalled, the read is served with the older position.
func (s *Service) readPosition(d *database.Database, q httpapi.SQLRequest, response []byte) walstream.Position {
	// An open transaction may hold the write lock, so waiting would delay all writers. Its stream stays on this node
	// until the request that ends it, which waits instead.
	if term := s.Session(); term != nil && !(q.Write && q.Form == hrana.FormPipeline && inWritableTransaction(response)) {
		d.Capture.CatchUp(term.Ctx)
	}
	return d.Progress.MaxVisible()
}

// dataVersion returns the value of PRAGMA data_version for a request. SQLite's own values are comparable only on one
// connection, so the value is a hash of the position, which all nodes share. Like SQLite's, it fits into an int32.
func (s *Service) dataVersion(ctx context.Context, d *database.Database, term *role.Session, pipeline []byte) int64 {
	at, _ := d.Progress.Position()
	// The primary's position trails the application's commits. Only a request that may read the value waits for it.
	if term != nil && (bytes.Contains(pipeline, []byte("data_version")) || bytes.Contains(pipeline, []byte("DATA_VERSION"))) {
		ctx, cancel := context.WithTimeout(ctx, visibleTimeout)
		defer cancel()
		at = s.capturedPosition(ctx, d, term)
	}
	if at.IsZero() { // The database may have changed.
		return int64(rand.Int32())
	}
	return int64((uint64(at.Checksum) + uint64(at.TXID)) % math.MaxInt32)
}

// workerError converts a failure of the SQL worker process to the error for the request:
//   - If the request never ran, the result wraps errRefused, which tells the caller to retry.
//   - If the request may have written, its outcome is unknown and err is returned unchanged.
//   - A read gets errRefused if it was canceled or the worker was killed on purpose, and READ_FAILED otherwise.
func workerError(err error, mayWrite bool) error {
	interrupted := errors.Is(err, worker.ErrKilled) || errors.Is(err, context.Canceled)
	switch {
	case errors.Is(err, worker.ErrUnavailable), !mayWrite && interrupted:
		return fmt.Errorf("%w: %w", errRefused, err)
	case mayWrite:
		return err
	}
	// Do not retry on the primary: if this query crashed the local worker, it would crash that worker too.
	return &api.SQLError{Status: http.StatusInternalServerError, Code: "READ_FAILED",
		Message: fmt.Sprintf("%v; nothing was changed; if this repeats, check whether the query exhausts the host's memory", err)}
}

// rejection returns the error for a pipeline that the worker did not run.
func rejection(r worker.Response) error {
	// A very long error message arrives as a stream in r.Rows instead of in r.Body. Read only its start.
	if r.Rows != nil {
		r.Body, _ = io.ReadAll(io.LimitReader(r.Rows, worker.MaxChunk))
		_ = r.Rows.Close() // never fails
	}
	switch r.Status {
	case worker.StatusNeedsPrimary:
		return fmt.Errorf("%w: this node is not primary", errRefused)
	case http.StatusServiceUnavailable:
		return &api.SQLError{Status: r.Status, Code: hrana.Busy, Message: string(r.Body)}
	}
	return &api.SQLError{Status: http.StatusBadRequest, Code: hrana.BadRequest, Message: string(r.Body)}
}

// capturedPosition returns a database position that includes the commit that an SQL request has just made. To
// get it, the node first reads any new commits from the WAL. The result is the zero position if that fails or
// this node's term as primary has ended.
func (s *Service) capturedPosition(ctx context.Context, d *database.Database, term *role.Session) (none walstream.Position) {
	pos, err := d.FlushShared(ctx)
	if err != nil || pos.Epoch != term.Epoch || !s.termActive(term) {
		return none
	}
	return pos
}

// Drain stops client SQL before this node gives up the primary role. It gives open transactions a limited time
// to finish, and then kills the SQL worker process.
//
// Some requests may have committed in the worker but not yet learned their commit's log position. Drain waits
// briefly for them, because they need that position to ask the next primary whether the commit survived.
func (s *Service) Drain(ctx context.Context) {
	draining, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	s.worker.Drain(draining)
	for end := time.Now().Add(captureWait); s.writing.Load() > 0 && ctx.Err() == nil && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}

// Finish is like [Service.Drain], but first waits until ctx is done for the running requests that may write. The primary
// must already refuse new writes.
func (s *Service) Finish(ctx context.Context) {
	for s.writing.Load() > 0 && backoff.Sleep(ctx, time.Millisecond) {
	}
	s.Drain(ctx)
}

// captureWait is how long a departing primary waits for SQL requests to learn the log positions of their
// commits. A request needs that position to ask the next primary whether its commit survived.
const captureWait = 250 * time.Millisecond

// Forget makes the SQL worker close its idle connections to the database file at path.
func (s *Service) Forget(ctx context.Context, path string) error { return s.worker.Forget(ctx, path) }

// Kill kills the SQL worker process immediately, which releases any SQLite locks that it holds. A primary calls
// Kill at the end of its term, just before it fences its databases (makes them read-only). A cluster's only
// voter does neither.
func (s *Service) Kill() { s.worker.Kill() }
