package api

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/onprimary"
)

// Command is a command that "lsnode on-primary" is running.
type Command struct {
	Program string    `json:"program"`          // the program's name, without its directory and arguments
	Worker  bool      `json:"worker,omitempty"` // it runs with --worker
	Since   time.Time `json:"since"`
}

// maxProgram is the length in bytes at which a program's name is truncated.
const maxProgram = 64

// onPrimary streams the steps of one "lsnode on-primary" client as JSON lines.
func (s *Server) onPrimary(w http.ResponseWriter, r *http.Request) {
	if s.cfg.OnPrimary == nil {
		notFound(w, r)
		return
	}
	program := r.URL.Query().Get("program")
	if program == "" {
		writeError(w, http.StatusBadRequest, "on-primary: specify the command's name with ?program=")
		return
	}
	release, ok := s.acquireWaitSlot(w, "run on the primary")
	if !ok {
		return
	}
	defer release()
	req := onprimary.Request{Program: strings.ToValidUTF8(program[:min(len(program), maxProgram)], "?"),
		Worker: r.URL.Query().Get("worker") == "true"}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out, started := newFlushWriter(w), false
	// Every error means that the client is gone, or that it must repeat the request with a new token.
	_ = s.cfg.OnPrimary.Serve(r.Context(), req, func(step onprimary.Step) error {
		if step.Kind == onprimary.Run && !started { // a token rotation must not kill a worker
			if started = exempt(r.Context()); !started {
				return ErrRevoked
			}
		}
		return out.writeLine(step)
	})
}

// OnPrimary is the request of "lsnode on-primary"; other programs run that command instead. It passes the node's steps to
// the callback until ctx is done or the stream ends, and always returns an error.
func (c *Client) OnPrimary(ctx context.Context, req onprimary.Request, each func(onprimary.Step)) error {
	query := url.Values{"program": {req.Program}, "worker": {strconv.FormatBool(req.Worker)}}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: "/v1/on-primary", query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for lines := bufio.NewReader(resp.Body); ; {
		line, err := lines.ReadSlice('\n')
		if err == io.EOF {
			return fmt.Errorf("the node at %s has ended the request: %w", c.Address, err)
		}
		var step onprimary.Step
		if err == nil {
			err = json.Unmarshal(line, &step)
		}
		if err != nil {
			return fmt.Errorf("read response of node at %s: %w", c.Address, err)
		}
		each(step)
	}
}
