package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
)

// withFile passes the file of a [fileQuery] on to the backend. It ignores any other text.
func withFile(ctx context.Context, query string) context.Context {
	values, _ := url.ParseQuery(query)
	if !values.Has("file") {
		return ctx
	}
	return confirm.WithFile(ctx, confirm.File{ID: values.Get("file"), Path: values.Get("path")})
}

func (s *Server) sync(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	timeout, err := durationParam(r, "timeout", defaultTimeout)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	archived := r.URL.Query().Get("archived") == "true"
	release, ok := s.acquireWaitSlot(w, "sync "+name)
	if !ok {
		return
	}
	defer release()
	if r.ProtoMajor == 1 && strings.EqualFold(r.Header.Get("Upgrade"), httpwire.SyncProtocol) {
		s.serveSyncProtocol(w, r, name, timeout, archived)
		return
	}
	code, resp := s.syncOnce(r.Context(), name, r.URL.RawQuery, timeout, archived)
	if code == http.StatusOK || !rejectRevoked(w, r) {
		writeJSON(w, code, resp)
	}
}

func (s *Server) syncOnce(ctx context.Context, name, query string, timeout time.Duration,
	archived bool) (code int, resp any) {
	if !archived { // The wait for the archive covers only the named database.
		ctx = withFile(ctx, query)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	synced, err := s.cfg.Backend.Sync(ctx, name)
	if err == nil && archived {
		err = s.cfg.Backend.Archived(ctx, name)
		synced.Archived = true
	}
	if err == nil {
		return http.StatusOK, synced
	}
	failed := httpwire.ErrorBody{Error: err.Error()}
	if notSynced, ok := errors.AsType[*api.NotSynced](err); ok && notSynced.Reached != 0 {
		failed.SyncedTXID = notSynced.Reached.String()
	}
	if failure, ok := errors.AsType[*confirm.Failure](err); ok && !archived { // a switchover proves nothing about the archive
		failed.Evidence = failure.Evidence
	}
	return statusCodeOf(err), failed
}

// serveSyncProtocol upgrades the connection and serves sync requests until the client disconnects, its
// token is revoked, or the node stops.
func (s *Server) serveSyncProtocol(w http.ResponseWriter, r *http.Request, name string, timeout time.Duration, archived bool) {
	conn, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		writeError(w, http.StatusInternalServerError, "upgrade connection: "+err.Error())
		return
	}
	defer conn.Close()
	defer context.AfterFunc(r.Context(), func() { _ = conn.Close() })()
	if err := conn.SetDeadline(time.Time{}); err != nil { // clear the HTTP server's deadlines
		return
	}
	line := []byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + httpwire.SyncProtocol + "\r\n\r\n")
	for sendLine(conn, line) == nil {
		query, err := rw.ReadSlice('\n') // A line longer than the reader's buffer is an error.
		if err != nil {
			return
		}
		code, resp := s.syncOnce(r.Context(), name, strings.TrimSpace(string(query)), timeout, archived)
		if revoked(r.Context()) {
			// The client's token was revoked, for example by a rotation. An error response would make the
			// client give up. Close the connection instead, so that the client reconnects with its current
			// token and tries again.
			return
		}
		body, err := json.Marshal(resp)
		if err != nil {
			return
		}
		line = fmt.Appendf(line[:0], "%d %s\n", code, body)
	}
}

func sendLine(conn net.Conn, line []byte) error {
	if err := conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := conn.Write(line)
	return err
}
