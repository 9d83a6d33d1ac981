package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Once is a command that is to run once in the cluster.
type Once struct {
	ID        string   // tells one release from another
	Command   string   // for people
	Digest    string   // of the whole command: an ID stands for one
	Databases []string // that it changes; none: all
	Retry     bool     // also if an earlier attempt has left something
}

// What a host is told that has asked for it.
const (
	OnceWaiting = "waiting" // Text says for what
	OnceRun     = "run"     // run it now, and say how it has ended with [Client.EndOnce]
	OnceStop    = "stop"    // end it: it can't write any more
	OnceDone    = "done"    // it has run, and this node has what it did
	OnceFailed  = "failed"  // it has failed or was cut off, here or elsewhere
)

// OnceStep is one of these. All but waiting and run are the last one.
type OnceStep struct {
	Step      string            `json:"step"`
	Text      string            `json:"text,omitempty"`      // for people
	Attempt   uint64            `json:"attempt,omitempty"`   // of run
	Points    map[string]string `json:"points,omitempty"`    // by database: the TXID before it, to roll back to
	Bookmarks map[string]string `json:"bookmarks,omitempty"` // by database: what it has left
	// Since is when it began, to roll back to, where it has too many databases for Points.
	Since time.Time `json:"since,omitzero"`
}

// OnceEnd says how the command has ended.
type OnceEnd struct {
	ID        string
	Attempt   uint64
	Status    int      // 0: well
	Databases []string // as they were asked for
}

// OnceRunner is a [Backend] that has commands run once. Both methods may be called at any
// time, on any node.
type OnceRunner interface {
	// Once calls tell with each step until the last one; while the command runs here it does
	// not return, and ctx's end means that whoever runs it is gone. Errors: ErrRefused, ctx's.
	Once(ctx context.Context, ask Once, tell func(OnceStep) error) error

	// EndOnce says how a command has ended that Once has told to run here, and returns the
	// bookmarks of what it did, by database. Errors: ErrRefused, ErrNotPrimary, ErrNotServed,
	// ctx's: then the attempt has not succeeded.
	EndOnce(ctx context.Context, e OnceEnd) (map[string]string, error)
}

const (
	// onceBeat is how often a host is shown that the node lives.
	onceBeat = 5 * time.Second
	// onceSilence is after how long without that it is taken for dead.
	onceSilence = 30 * time.Second
)

// once streams steps as lines of JSON; empty ones show that the node lives.
func (s *Server) once(w http.ResponseWriter, r *http.Request) {
	runner, ok := s.cfg.Backend.(OnceRunner)
	query := r.URL.Query()
	ask := Once{ID: query.Get("id"), Command: query.Get("command"), Digest: query.Get("digest"), Databases: query["db"],
		Retry: query.Get("retry") == "true"}
	if !ok || ask.ID == "" || ask.Digest == "" {
		writeError(w, http.StatusBadRequest, "once: name the release with ?id= and its command with ?command= and ?digest=")
		return
	}
	leave, ok := s.enterWait(w, "run once")
	if !ok {
		return
	}
	defer leave()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	steps, ended := make(chan OnceStep), make(chan error, 1)
	go func() { // waited for below
		ended <- runner.Once(ctx, ask, func(step OnceStep) error {
			// From here on the stream only shows that the command is running. Ending it would abort a migration
			// halfway, so it outlives its token. Reporting the result needs a valid token again.
			if step.Step == OnceRun && !exempt(ctx) {
				return ErrRevoked
			}
			select {
			case steps <- step:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := newSender(w)
	tick := time.NewTicker(onceBeat)
	defer tick.Stop()
	for {
		var err error
		select {
		case step := <-steps:
			err = out.writeLine(step)
		case <-tick.C:
			err = out.send([]byte{'\n'})
		case why := <-ended:
			if why != nil && ctx.Err() == nil && !errors.Is(why, ErrRevoked) {
				_ = out.writeLine(OnceStep{Step: OnceFailed, Text: why.Error()}) // nobody is left to tell if that fails
			}
			return
		}
		if err != nil {
			cancel()
			<-ended
			return
		}
	}
}

// writeLine sends a value as a line of JSON.
func (o sender) writeLine(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return o.send(append(b, '\n'))
}

// OnceEnded is the answer to who says how a command has ended.
type OnceEnded struct {
	Bookmarks map[string]string `json:"bookmarks"` // by database
}

func (s *Server) endOnce(w http.ResponseWriter, r *http.Request) {
	runner, ok := s.cfg.Backend.(OnceRunner)
	query := r.URL.Query()
	attempt, err := strconv.ParseUint(query.Get("attempt"), 10, 64)
	status, bad := strconv.Atoi(query.Get("status"))
	if !ok || err != nil || bad != nil {
		writeError(w, http.StatusBadRequest, "once: say which one has ended, and how, with ?id=, ?attempt= and ?status=")
		return
	}
	end := OnceEnd{ID: query.Get("id"), Attempt: attempt, Status: status, Databases: query["db"]}
	s.change(w, r, func(ctx context.Context) (any, error) {
		bookmarks, err := runner.EndOnce(ctx, end)
		return OnceEnded{Bookmarks: bookmarks}, err
	})
}

// Once asks for a command to be run once in the cluster, and calls each with every step
// until the last one, ctx ends, or each returns an error. A node that goes away meanwhile is
// io.EOF or the connection's error.
func (c *Client) Once(ctx context.Context, ask Once, each func(OnceStep) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(onceSilence, cancel)
	defer silence.Stop()
	query := url.Values{"id": {ask.ID}, "command": {ask.Command}, "digest": {ask.Digest}, "db": ask.Databases,
		"retry": {strconv.FormatBool(ask.Retry)}}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: "/v1/once", query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close() // only read from: nothing is lost
	in := bufio.NewReader(io.LimitReader(resp.Body, maxAnswer))
	for {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return err
		}
		silence.Reset(onceSilence)
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var step OnceStep
		if err := json.Unmarshal(line, &step); err != nil {
			return fmt.Errorf("read answer of node at %s: %w", c.Address, err)
		}
		if err := each(step); err != nil {
			return err
		}
		if step.Step != OnceWaiting && step.Step != OnceRun {
			return nil
		}
	}
}

// EndOnce says how a command has ended that was run once, and returns the bookmarks of what
// it did, by database.
func (c *Client) EndOnce(ctx context.Context, e OnceEnd, timeout time.Duration) (map[string]string, error) {
	query := url.Values{
		"id": {e.ID}, "attempt": {strconv.FormatUint(e.Attempt, 10)}, "status": {strconv.Itoa(e.Status)}, "db": e.Databases,
		"timeout": {timeout.String()},
	}
	ended, err := postAs[OnceEnded](ctx, c, "/v1/once/end", query)
	return ended.Bookmarks, err
}
