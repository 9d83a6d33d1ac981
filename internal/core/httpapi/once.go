package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// onceHeartbeat is the interval between empty keepalive lines in the responses to POST /v1/once and POST
// /v1/restart-app.
const onceHeartbeat = 5 * time.Second

// once handles a client's request to run a command, such as a migration, only once in the cluster. The response
// is a stream of JSON lines with instructions for the client, such as to wait or to run the command. Empty
// lines are keepalives.
func (s *Server) once(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	req := api.Once{ID: query.Get("id"), Command: query.Get("command"), Digest: query.Get("digest"), Databases: query["db"],
		Retry: query.Get("retry") == "true", UnderExec: query.Get("exec") == "true", Promote: query.Get("promote") == "true",
		EveryDeploy: query.Get("every_deploy") == "true", Dir: query.Get("dir"), Portable: query.Get("portable")}
	if files, err := strconv.Atoi(query.Get("files")); err == nil {
		req.Checksum, req.Files = true, files
	}
	req.OfferRollback = query.Get("offer_rollback") == "true"
	req.Group, _ = strconv.Atoi(query.Get("group")) // zero means unknown
	if req.ID == "" || req.Digest == "" {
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
	steps, ended := make(chan api.OnceStep), make(chan error, 1)
	go func() { // the loop below waits for this goroutine
		ended <- s.cfg.Backend.Once(ctx, req, func(step api.OnceStep) error {
			// OnceRun tells the client to start its command, such as a migration. Revoking the client's token
			// must not abort that command, so stop checking the token from here on. The client still needs a
			// valid token to report the result.
			if step.Step == api.OnceRun && !exempt(ctx) {
				return api.ErrRevoked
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
			if runErr != nil && ctx.Err() == nil && !errors.Is(runErr, api.ErrRevoked) {
				// Ignore a write error, which could not be reported to the client.
				_ = out.writeLine(api.OnceStep{Step: api.OnceFailed, Text: runErr.Error()})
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

func (s *Server) endOnce(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	attempt, err := strconv.ParseUint(query.Get("attempt"), 10, 64)
	status, statusErr := strconv.Atoi(query.Get("status"))
	if err != nil || statusErr != nil {
		writeError(w, http.StatusBadRequest, "once: specify the finished attempt and its exit status with ?id=, "+
			"?attempt= and ?status=")
		return
	}
	end := api.OnceEnd{ID: query.Get("id"), Attempt: attempt, Status: status, Databases: query["db"]}
	s.runChange(w, r, func(ctx context.Context) (any, error) {
		bookmarks, err := s.cfg.Backend.EndOnce(ctx, end)
		return api.OnceEnded{Bookmarks: bookmarks}, err
	})
}
