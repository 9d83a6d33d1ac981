package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// restartTimeout is the default of RestartApp.Timeout.
const restartTimeout = 5 * time.Minute

// restartApp streams the steps of an application restart as lines of JSON. Empty lines are keepalives.
func (s *Server) restartApp(w http.ResponseWriter, r *http.Request) {
	timeout, err := durationParam(r, "timeout", restartTimeout)
	if err == nil && timeout == 0 {
		err = errors.New("restart the application: the timeout must be positive")
	}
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
	req, steps := api.RestartApp{Node: r.URL.Query().Get("node"), Timeout: timeout}, make(chan api.RestartStep)
	req.AfterFailure = r.URL.Query().Get("after_failure") == "true"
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
