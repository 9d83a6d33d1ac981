package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

const (
	// responseTimeout is how long the shell waits for data from the node, on top of any transaction time limit
	// that the user has set. It leaves the node time to find a primary, run a slow query and confirm a commit.
	responseTimeout = 65 * time.Second
	closeTimeout    = 5 * time.Second
	// probeInterval is how long the shell waits for a response, and then for a health check, before it warns.
	probeInterval = 2 * time.Second
)

// post sends a request and passes the response body to the read callback. It fails if the node is silent for
// too long. Time that the callback spends on other work, such as writing to a pager, does not count.
func (s *Session) post(ctx context.Context, form hrana.Form, request any, read func(*jsonwalk.Reader) error) error {
	body, err := hrana.Marshal(request)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := s.cfg.Time + responseTimeout
	silence := time.AfterFunc(limit, func() {
		cancel(fmt.Errorf("the node at %s did not respond within %s", s.cfg.Client.Address, limit))
	})
	defer silence.Stop()
	s.token = s.fileToken()
	responded := s.warnIfFrozen(ctx, limit)
	response, bookmark, err := s.cfg.Client.OpenSQL(ctx, api.SQLCall{Database: s.cfg.Database, Cursor: form == hrana.FormCursor,
		Body: body, Commit: s.cfg.Commit, Time: s.cfg.Time, Bookmark: s.bookmark})
	responded()
	if err == nil {
		defer response.Close()
		if bookmark != "" {
			s.bookmark = bookmark
		}
		s.in.Reset(&timedReader{in: response, timer: silence, limit: limit})
		err = read(jsonwalk.New(s.in))
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return s.cfg.Advise(err)
	}
	return nil
}

// warnIfFrozen prints a message if the node stops responding to health checks before stop is called. That tells a
// frozen node from a slow statement. The request continues, because abandoning it would leave its outcome unknown.
func (s *Session) warnIfFrozen(ctx context.Context, limit time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var probing sync.WaitGroup
	probing.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(probeInterval):
			}
			probe, done := context.WithTimeout(ctx, probeInterval)
			_ = s.cfg.Client.Ready(probe) // Any response shows that the node runs.
			if done(); errors.Is(probe.Err(), context.DeadlineExceeded) {
				fmt.Fprintf(s.cfg.Messages, "The node at %s is not responding; waiting up to %s.\n", s.cfg.Client.Address, limit)
				return
			}
		}
	})
	return func() { cancel(); probing.Wait() }
}

// timedReader applies a timeout to each read of a response. It stops the timer between reads, so that time
// spent printing results is not mistaken for an unresponsive node.
type timedReader struct {
	in    io.Reader
	timer *time.Timer
	limit time.Duration
}

// Read implements [io.Reader].
func (t *timedReader) Read(p []byte) (int, error) {
	t.timer.Reset(t.limit)
	defer t.timer.Stop()
	return t.in.Read(p)
}

// fileToken returns the authentication token in the client's token file or data directory, or "" if it cannot read one.
func (s *Session) fileToken() string {
	if dir := s.cfg.Client.TokenDir; dir != "" {
		token, _ := api.LocalToken(dir)
		return token
	}
	token, _ := api.ReadToken(s.cfg.Client.TokenFile)
	return token
}

func (s *Session) badResponse(err error) error {
	return fmt.Errorf("read response of node at %s: %w", s.cfg.Client.Address, err)
}

// pipeline sends q to the node and waits for the whole response. If q is a batch or a script, pipeline
// returns their results.
func (s *Session) pipeline(ctx context.Context, q hrana.Request) (batchResult, error) {
	var a answer
	err := s.post(ctx, hrana.FormPipeline, hrana.Pipeline{Baton: s.baton, Requests: []hrana.Request{q}}, func(r *jsonwalk.Reader) error {
		if a.read(r); r.Err() != nil {
			return s.badResponse(r.Err())
		}
		if a.results != 1 {
			return s.badResponse(fmt.Errorf("got %d results for one request", a.results))
		}
		if s.baton = a.baton; a.failure != nil {
			return a.failure
		}
		statements := len(a.batch.errors) // The results of a script end at its first failure.
		if q.Batch != nil {
			statements = len(q.Batch.Steps)
		}
		if len(a.batch.results) != statements || len(a.batch.errors) != statements {
			return s.badResponse(fmt.Errorf("got %d results for %d statements", len(a.batch.results), statements))
		}
		return nil
	})
	return a.batch, err
}

// query runs one statement with a small result, for the shell's own use.
func (s *Session) query(ctx context.Context, sql string) (*stmtResult, error) {
	result, err := s.pipeline(ctx, hrana.Request{Type: "batch", Batch: &hrana.Batch{Steps: []hrana.Step{{Stmt: hrana.Stmt{SQL: &sql}}}}})
	switch {
	case err != nil:
		return nil, err
	case result.errors[0] != nil:
		return nil, result.errors[0]
	case !result.results[0].done:
		return nil, s.badResponse(errors.New("the statement has no result"))
	}
	return &result.results[0], nil
}

// buffered runs a batch or a script and waits for the whole response. It then passes the results to the handle
// callback one entry at a time, in the form that [Session.streamed] uses.
func (s *Session) buffered(ctx context.Context, q hrana.Request, handle func(*entry) error) error {
	result, err := s.pipeline(ctx, q)
	var current entry
	emit := func(e entry) {
		if current = e; err == nil {
			err = handle(&current)
		}
	}
	for i := 0; err == nil && i < len(result.results); i++ {
		if failure := result.errors[i]; failure != nil {
			emit(entry{typ: entryStepError, step: i, failure: failure})
		} else if r := &result.results[i]; r.done {
			emit(entry{typ: entryBegin, step: i, cols: r.cols})
			for _, row := range r.rows {
				emit(entry{typ: entryRow, row: row})
			}
			emit(entry{typ: entryEnd, effect: r.effect})
		}
	}
	return err
}

// streamed runs a batch through the node's streaming (cursor) endpoint. It passes each entry of the response,
// such as a row, to the handle callback as it arrives. The entry is valid only during that call.
func (s *Session) streamed(ctx context.Context, q hrana.Request, handle func(*entry) error) error {
	request := struct {
		Baton string       `json:"baton,omitempty"`
		Batch *hrana.Batch `json:"batch"`
	}{s.baton, q.Batch}
	return s.post(ctx, hrana.FormCursor, request, func(r *jsonwalk.Reader) error {
		var head struct{ Baton string }
		if r.Decode(&head); r.Err() != nil {
			return s.badResponse(r.Err())
		}
		s.baton = head.Baton
		var (
			rows rowStore
			e    entry
		)
		for {
			rows.reset()
			e = readEntry(r, &rows)
			switch err := r.Err(); {
			case errors.Is(err, io.EOF):
				return nil
			case err != nil:
				return s.badResponse(err)
			case e.typ == entryError && e.failure != nil:
				return e.failure
			}
			if err := handle(&e); err != nil {
				return err
			}
		}
	})
}

// wasRejected reports whether err proves that the node ran no part of a request.
func wasRejected(err error) bool {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Code < http.StatusInternalServerError || e.Code == http.StatusServiceUnavailable
	}
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Op == "dial"
}
