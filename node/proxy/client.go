package proxy

import (
	"context"
	"net"
	"net/http"
	"time"
)

// halfCloseGrace is how long a request continues after the client has closed its sending side. Such a
// client may be gone, or may still be waiting for the response.
const halfCloseGrace = 30 * time.Second

// serverContextKey is the context key under which a request's context holds the server's context.
type serverContextKey struct{}

// withServerContext returns a context that carries the server's context ctx as a value. Request contexts derive
// from the result. When a request is canceled, its handler can check that value to distinguish a server
// shutdown from a client disconnect.
func withServerContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, serverContextKey{}, ctx)
}

// tolerateHalfClose returns r with a new context, so that a client that has closed only its sending side
// still gets a response. The new context is cancelled halfCloseGrace after the original one, or immediately
// when the server's context ends. The caller must call the returned function to release it.
func tolerateHalfClose(r *http.Request) (_ *http.Request, end func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	stopClient := context.AfterFunc(r.Context(), func() {
		select {
		case <-time.After(halfCloseGrace):
			cancel()
		case <-ctx.Done():
		}
	})
	stopServer := func() bool { return false }
	if server, ok := r.Context().Value(serverContextKey{}).(context.Context); ok {
		stopServer = context.AfterFunc(server, cancel)
	}
	return r.WithContext(ctx), func() {
		stopClient()
		stopServer()
		cancel()
	}
}

// hostOf returns the request's host. An HTTP/1.0 request may have none; hostOf then returns the address to
// which the client connected.
func hostOf(r *http.Request) string {
	if at, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && r.Host == "" {
		return at.String()
	}
	return r.Host
}
