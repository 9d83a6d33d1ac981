package httpapi

import (
	"net/http"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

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
	req := api.CommandRequest{Program: strings.ToValidUTF8(program[:min(len(program), maxProgram)], "?"),
		Worker: r.URL.Query().Get("worker") == "true"}
	w.Header().Set("Content-Type", "application/x-ndjson")
	out, started := newFlushWriter(w), false
	// Every error means that the client is gone, or that it must repeat the request with a new token.
	_ = s.cfg.OnPrimary(r.Context(), req, func(step api.CommandStep) error {
		if step.Kind == api.CommandRun && !started { // a token rotation must not kill a worker
			if started = exempt(r.Context()); !started {
				return api.ErrRevoked
			}
		}
		return out.writeLine(step)
	})
}
