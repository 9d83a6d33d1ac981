package httpapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
)

// forwardable lists the routes that a follower can forward to the primary. The sync and register routes are
// absent, because they concern the commits and files of the caller's own host.
var forwardable = []string{
	"/v1/databases/{name}/verify",
	"/v1/databases/{name}/rollback",
	"/v1/databases/{name}/snapshot",
	"/v1/databases/{name}/test-archive",
	"/v1/databases/{name}/unregister",
	"/v1/databases/{name}/delete",
	"/v1/databases/{name}/backfill",
}

// forwardToPrimary returns a handler that forwards a request to the primary if it has the header
// headerForward. The handler serves the request locally with h if that header is absent, if forwarding is not
// configured, or if this node is the primary.
//
// The caller must check the request's token first. The token is not sent to the primary.
func (s *Server) forwardToPrimary(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.cfg.DialPrimary == nil || r.Header.Get(httpwire.HeaderForward) == "" {
			h(w, r)
			return
		}
		conn, err := s.cfg.DialPrimary(r.Context())
		if errors.Is(err, api.ErrIsPrimary) {
			h(w, r)
			return
		}
		if err != nil {
			writeError(w, statusCodeOf(err), err.Error())
			return
		}
		defer conn.Close()
		proxy := httputil.ReverseProxy{
			// Use the connection for this request only. On a reused connection, the transport might retry a
			// request and so repeat the operation.
			Transport: &http.Transport{DisableKeepAlives: true,
				DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }},
			ErrorLog: slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
			Rewrite: func(r *httputil.ProxyRequest) {
				r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Header = "http", "primary", http.Header{}
			},
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				writeError(w, http.StatusBadGateway, fmt.Sprintf("the connection to the primary was lost (%v), so the "+
					"operation may or may not have completed; check \"lsnode events\" before repeating it", err))
			},
		}
		proxy.ServeHTTP(w, r)
	}
}

// ForwardedHandler returns the handler for the requests that other nodes pass on through
// [Config.DialPrimary]. It checks no token, so serve it only to authenticated members of the cluster.
func (s *Server) ForwardedHandler() http.Handler {
	mux := http.NewServeMux()
	for _, e := range s.routes() {
		if slices.Contains(forwardable, e.path) {
			mux.Handle(e.path, limitBody(allowMethods(e.handler, e.methods...), maxBody))
		}
	}
	mux.HandleFunc("/", notFound)
	return mux
}
