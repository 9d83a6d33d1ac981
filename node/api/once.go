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

// Once describes a command, such as a migration, that must run only once in the cluster.
type Once struct {
	ID        string   // identifies the run, for example a release name; hosts that pass the same ID share one run
	Command   string   // the command, for display
	Digest    string   // digest of the full command, to detect an ID that is reused for a different command
	Databases []string // databases that the command changes; empty means all
	Retry     bool     // run the command again even if an earlier attempt failed or was interrupted after changing data
	UnderExec bool     // the caller is part of the application that the node runs with --exec
}

// Values of OnceStep.Step: the node's instructions to a client that has asked to run a command.
const (
	OnceWaiting = "waiting" // keep waiting; Text gives the reason
	OnceRun     = "run"     // run the command now and report the result with [Client.EndOnce]
	OnceStop    = "stop"    // stop the running command, because it can no longer write to the databases
	OnceDone    = "done"    // the command has run, and this node has its commits
	OnceFailed  = "failed"  // the command failed or was interrupted on some host, or it cannot be run; Text gives the reason
)

// OnceStep is one message that the node streams to a client that has asked to run a command once. Any step
// other than OnceWaiting and OnceRun ends the stream.
type OnceStep struct {
	Step    string `json:"step"`
	Text    string `json:"text,omitempty"`    // human-readable description
	Attempt uint64 `json:"attempt,omitempty"` // attempt number, set for OnceRun
	// Points maps each database's name to its TXID before the command ran. Rolling back to that TXID undoes
	// the command.
	Points    map[string]string `json:"points,omitempty"`
	Bookmarks map[string]string `json:"bookmarks,omitempty"` // maps a database name to its position after the command ran
	// Since is the command's start time. It is the rollback target if there are too many databases to list in
	// Points.
	Since time.Time `json:"since,omitzero"`
}

// OnceEnd reports the result of a command.
type OnceEnd struct {
	ID        string
	Attempt   uint64
	Status    int      // exit status; 0 means success
	Databases []string // the same as in the Once request
}

// OnceRunner is a [Backend] that coordinates run-once commands. Both methods may be called at any time, on
// any node.
type OnceRunner interface {
	// Once coordinates one client's request to run a command. It passes every step, including the final one,
	// to tell. It blocks while the client runs the command on this host. If ctx is done, Once assumes that
	// this client is gone. Errors: ErrRefused, ctx.Err().
	Once(ctx context.Context, ask Once, tell func(OnceStep) error) error

	// EndOnce records the result of a command that Once told this host to run, and returns the bookmarks of its
	// commits by database. Errors: ErrRefused, ErrNotPrimary, ErrNotServed, ctx.Err(). After an error the
	// attempt does not count as successful.
	EndOnce(ctx context.Context, e OnceEnd) (map[string]string, error)
}

const (
	// onceHeartbeat is the interval between empty keepalive lines in the responses to POST /v1/once and POST
	// /v1/restart-app.
	onceHeartbeat = 5 * time.Second
	// onceIdleTimeout is how long [Client.Once] and [Client.RestartApp] wait for a line of the response before
	// they consider the node dead.
	onceIdleTimeout = 30 * time.Second
)

// once streams the steps of a run-once command as lines of JSON. Empty lines are keepalives.
func (s *Server) once(w http.ResponseWriter, r *http.Request) {
	runner, ok := s.cfg.Backend.(OnceRunner)
	query := r.URL.Query()
	req := Once{ID: query.Get("id"), Command: query.Get("command"), Digest: query.Get("digest"), Databases: query["db"],
		Retry: query.Get("retry") == "true", UnderExec: query.Get("exec") == "true"}
	if !ok || req.ID == "" || req.Digest == "" {
		writeError(w, http.StatusBadRequest, "once: specify the release with ?id= and its command with ?command= and ?digest=")
		return
	}
	release, ok := s.acquireWaitSlot(w, "run once")
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	steps, ended := make(chan OnceStep), make(chan error, 1)
	go func() { // the loop below waits for this goroutine
		ended <- runner.Once(ctx, req, func(step OnceStep) error {
			// After the client is told to run the command, revoking its token must not end this stream, because
			// that would abort a migration halfway. The exemption grants no access. The open stream only signals
			// that the command is still running, and reporting the result requires a valid token again.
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
	out := newFlushWriter(w)
	tick := time.NewTicker(onceHeartbeat)
	defer tick.Stop()
	for {
		var err error
		select {
		case step := <-steps:
			err = out.writeLine(step)
		case <-tick.C:
			err = out.send([]byte{'\n'})
		case runErr := <-ended:
			if runErr != nil && ctx.Err() == nil && !errors.Is(runErr, ErrRevoked) {
				// a write error cannot be reported to the client
				_ = out.writeLine(OnceStep{Step: OnceFailed, Text: runErr.Error()})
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
func (o flushWriter) writeLine(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return o.send(append(b, '\n'))
}

// OnceEnded is the response to an [OnceEnd] request.
type OnceEnded struct {
	Bookmarks map[string]string `json:"bookmarks"` // maps a database name to its position after the command ran
}

func (s *Server) endOnce(w http.ResponseWriter, r *http.Request) {
	runner, ok := s.cfg.Backend.(OnceRunner)
	query := r.URL.Query()
	attempt, err := strconv.ParseUint(query.Get("attempt"), 10, 64)
	status, statusErr := strconv.Atoi(query.Get("status"))
	if !ok || err != nil || statusErr != nil {
		writeError(w, http.StatusBadRequest, "once: specify the finished attempt and its exit status with ?id=, "+
			"?attempt= and ?status=")
		return
	}
	end := OnceEnd{ID: query.Get("id"), Attempt: attempt, Status: status, Databases: query["db"]}
	s.runChange(w, r, func(ctx context.Context) (any, error) {
		bookmarks, err := runner.EndOnce(ctx, end)
		return OnceEnded{Bookmarks: bookmarks}, err
	})
}

// Once asks the node to coordinate a command that must run only once in the cluster, and passes every step
// of the response to the callback. It returns nil after the final step, even if that step is OnceFailed.
//
// Once returns an error if the request or the callback fails, ctx is done, a step cannot be decoded, or the
// node disconnects (io.EOF or the connection's error). It also cancels the request and returns an error if
// the node sends nothing for 30 seconds (onceIdleTimeout).
func (c *Client) Once(ctx context.Context, req Once, each func(OnceStep) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(onceIdleTimeout, cancel)
	defer idle.Stop()
	query := url.Values{"id": {req.ID}, "command": {req.Command}, "digest": {req.Digest}, "db": req.Databases,
		"retry": {strconv.FormatBool(req.Retry)}}
	if req.UnderExec {
		query.Set("exec", "true")
	}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: "/v1/once", query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	in := bufio.NewReader(io.LimitReader(resp.Body, maxResponse))
	for {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return err
		}
		idle.Reset(onceIdleTimeout)
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var step OnceStep
		if err := json.Unmarshal(line, &step); err != nil {
			return fmt.Errorf("read response of node at %s: %w", c.Address, err)
		}
		if err := each(step); err != nil {
			return err
		}
		if step.Step != OnceWaiting && step.Step != OnceRun {
			return nil
		}
	}
}

// EndOnce reports the result of a run-once command, and returns the bookmarks of its commits by database.
func (c *Client) EndOnce(ctx context.Context, e OnceEnd, timeout time.Duration) (map[string]string, error) {
	query := url.Values{
		"id": {e.ID}, "attempt": {strconv.FormatUint(e.Attempt, 10)}, "status": {strconv.Itoa(e.Status)}, "db": e.Databases,
		"timeout": {timeout.String()},
	}
	ended, err := postAs[OnceEnded](ctx, c, "/v1/once/end", query)
	return ended.Bookmarks, err
}
