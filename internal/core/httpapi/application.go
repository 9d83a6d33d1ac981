package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// restartTimeout is the default of RestartApp.Timeout.
const restartTimeout = 5 * time.Minute

// parseRestart is the inverse of the request that [api.Client.RestartApp] sends.
func parseRestart(r *http.Request) (req api.RestartApp, err error) {
	query := r.URL.Query()
	req = api.RestartApp{Node: query.Get("node"), AfterFailure: query.Get("after_failure") == "true", Database: r.PathValue("name")}
	if req.Timeout, err = durationParam(r, "timeout", restartTimeout); err != nil {
		return req, err
	}
	if req.Timeout == 0 {
		return req, errors.New("restart the application: the timeout must be positive")
	}
	if req.Database != "" {
		req.Bookmark = query.Get("bookmark")
		if _, err := walstream.ParseBookmark(req.Bookmark); err != nil {
			return req, fmt.Errorf("restart the application: %w", err)
		}
	}
	return req, nil
}

// restartApp streams the steps of an application restart as lines of JSON. Empty lines are keepalives.
func (s *Server) restartApp(w http.ResponseWriter, r *http.Request) {
	req, err := parseRestart(r)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	release, ok := s.acquireWaitSlot(w, "restart the application")
	if !ok {
		return
	}
	defer release()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	steps := make(chan api.RestartStep)
	go func() { // the loop below waits for this goroutine
		defer close(steps)
		steps <- s.cfg.Backend.RestartApp(ctx, req, func(step api.RestartStep) { steps <- step })
	}()
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := newFlushWriter(w)
	tick := time.NewTicker(onceHeartbeat)
	defer tick.Stop()
	for {
		select {
		case step, more := <-steps:
			if !more {
				return
			}
			err = out.writeLine(step)
		case <-tick.C:
			err = out.send([]byte{'\n'})
		}
		if err != nil {
			cancel()
		}
	}
}
