package shell

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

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
func (s *Session) post(ctx context.Context, form hrana.Form, request any, read func(*json.Decoder) error) error {
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false) // Escapes would inflate the request toward its size limit.
	if err := enc.Encode(request); err != nil {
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
		Body: body.Bytes(), Commit: s.cfg.Commit, Time: s.cfg.Time, Bookmark: s.bookmark})
	responded()
	if err == nil {
		defer response.Close()
		if bookmark != "" {
			s.bookmark = bookmark
		}
		err = read(json.NewDecoder(&timedReader{in: response, timer: silence, limit: limit}))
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

// pipeline sends q to the node and waits for the whole response. If q is a batch of statements, pipeline
// returns their results.
func (s *Session) pipeline(ctx context.Context, q hrana.Request) (result hrana.BatchResult, err error) {
	err = s.post(ctx, hrana.FormPipeline, hrana.Pipeline{Baton: s.baton, Requests: []hrana.Request{q}}, func(d *json.Decoder) error {
		var response struct {
			Baton   string
			Results []struct {
				Response struct{ Result hrana.BatchResult }
				Error    *hrana.Error
			}
		}
		if err := d.Decode(&response); err != nil {
			return s.badResponse(err)
		}
		if len(response.Results) != 1 {
			return s.badResponse(fmt.Errorf("got %d results for one request", len(response.Results)))
		}
		s.baton, result = response.Baton, response.Results[0].Response.Result
		if err := response.Results[0].Error; err != nil {
			return err
		}
		if q.Batch != nil && (len(result.Results) != len(q.Batch.Steps) || len(result.Errors) != len(q.Batch.Steps)) {
			return s.badResponse(fmt.Errorf("got %d results for %d statements", len(result.Results), len(q.Batch.Steps)))
		}
		return nil
	})
	return result, err
}

// query runs one statement with a small result, for the shell's own use.
func (s *Session) query(ctx context.Context, sql string) (*hrana.StmtResult, error) {
	result, err := s.pipeline(ctx, hrana.Request{Type: "batch", Batch: &hrana.Batch{Steps: []hrana.Step{{Stmt: hrana.Stmt{SQL: &sql}}}}})
	switch {
	case err != nil:
		return nil, err
	case result.Errors[0] != nil:
		return nil, result.Errors[0]
	case result.Results[0] == nil:
		return nil, s.badResponse(errors.New("the statement has no result"))
	}
	return result.Results[0], nil
}

// buffered runs a batch and waits for the whole response. It then passes the results to the handle callback one
// entry at a time, in the form that [Session.streamed] uses.
func (s *Session) buffered(ctx context.Context, batch *hrana.Batch, handle func(hrana.Entry) error) error {
	result, err := s.pipeline(ctx, hrana.Request{Type: "batch", Batch: batch})
	emit := func(e hrana.Entry) {
		if err == nil {
			err = handle(e)
		}
	}
	for i := 0; err == nil && i < len(result.Results); i++ {
		if failure := result.Errors[i]; failure != nil {
			emit(hrana.StepError(i, failure))
		} else if r := result.Results[i]; r != nil {
			emit(hrana.StepBegin(i, r.Cols))
			for _, row := range r.Rows {
				emit(hrana.Entry{Type: "row", Row: row})
			}
			emit(hrana.StepEnd(r))
		}
	}
	return err
}

// streamed runs a batch through the node's streaming (cursor) endpoint. It passes each entry of the response,
// such as a row, to the handle callback as it arrives.
func (s *Session) streamed(ctx context.Context, batch *hrana.Batch, handle func(hrana.Entry) error) error {
	request := struct {
		Baton string       `json:"baton,omitempty"`
		Batch *hrana.Batch `json:"batch"`
	}{s.baton, batch}
	return s.post(ctx, hrana.FormCursor, request, func(d *json.Decoder) error {
		var head struct{ Baton string }
		if err := d.Decode(&head); err != nil {
			return s.badResponse(err)
		}
		s.baton = head.Baton
		for {
			var e hrana.Entry
			switch err := d.Decode(&e); {
			case errors.Is(err, io.EOF):
				return nil
			case err != nil:
				return s.badResponse(err)
			case e.Type == "error" && e.Error != nil:
				return e.Error
			}
			if err := handle(e); err != nil {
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
