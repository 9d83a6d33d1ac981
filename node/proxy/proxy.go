package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/listener"
	"github.com/lsnode/lsnode/walstream/rawio"
)

// Limits on the size of request headers and on how long the proxy waits.
const (
	maxHeader       = 64 << 10
	headerTimeout   = 10 * time.Second
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = 3 * time.Second
	dialTimeout     = 3 * time.Second
)

// Proxy serves the clients of one application. It is safe for concurrent use.
type Proxy struct {
	cfg           Config
	appTransport  *upstream // connects to the local application
	peerTransport *upstream // connects to other nodes to forward requests; the host in its URLs is a node ID
	local         *httputil.ReverseProxy
	remote        *httputil.ReverseProxy
	held          atomic.Int64 // number of requests being held for a retry
	writes        inFlight     // writes in flight at the local application
	// requests counts the requests in flight at the local application, except open WebSockets and event
	// streams. Drain uses it to block new requests and to wait for the current ones.
	requests inFlight
}

// New returns a proxy. It acquires no resources until [Proxy.Run] or [Proxy.ServeHTTP] is called.
func New(cfg Config) *Proxy {
	p := &Proxy{cfg: cfg.withDefaults()}
	p.appTransport = newUpstream(appIdleTimeout, func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", p.cfg.Route.Target)
		if err != nil {
			return nil, err
		}
		return rawio.Wrap(conn), nil
	})
	p.peerTransport = newUpstream(peerIdleTimeout, func(ctx context.Context, node string) (net.Conn, error) {
		return p.cfg.Cluster.Dial(ctx, node)
	})
	p.local, p.remote = p.newReverseProxy(p.appTransport, p.toApplication), p.newReverseProxy(p.peerTransport, p.toPrimary)
	return p
}

// Idle timeouts for outgoing connections. Some application servers close idle connections after only two
// seconds, and a write sent at that moment would fail. The proxy therefore closes idle connections before
// the server does.
const (
	appIdleTimeout  = time.Second
	peerIdleTimeout = time.Minute
)

// Run serves clients on ln until ctx is done. It then closes ln, gives requests in flight a few seconds to
// finish, and returns nil. If requests are still waiting for a retry, Run waits longer, up to about Rules.Hold
// in total. If serving fails before ctx is done, Run returns the error.
func (p *Proxy) Run(ctx context.Context, ln net.Listener) error {
	defer p.appTransport.CloseIdleConnections()
	defer p.peerTransport.CloseIdleConnections()
	return run(ctx, ln, p, p.cfg.MaxConns, p.cfg.Logger, func(since time.Duration) bool {
		return p.held.Load() > 0 && since < p.cfg.Rules.Hold
	})
}

// CloseIdle closes idle connections to other nodes. Later requests open new ones.
func (p *Proxy) CloseIdle() { p.peerTransport.CloseIdleConnections() }

// run serves HTTP on ln until ctx is done. It allows at most maxConns connections; 0 means no limit. During
// shutdown it waits for unfinished requests, and calls keepWaiting after every shutdownTimeout. When
// keepWaiting returns false, run aborts those requests.
func run(ctx context.Context, ln net.Listener, h http.Handler, maxConns int, logger *slog.Logger,
	keepWaiting func(since time.Duration) bool) error {
	requests, endRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer endRequests()
	srv := &http.Server{
		Handler: h, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		BaseContext: func(net.Listener) context.Context { return withServerContext(requests) },
		ErrorLog:    slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	if maxConns > 0 {
		listener.LimitConns(srv, maxConns)
	}
	ended := make(chan error, 1)
	go func() { ended <- srv.Serve(rawio.Listener(ln)) }() // run waits for this goroutine on both return paths
	select {
	case err := <-ended:
		return fmt.Errorf("serve the proxy on %s: %w", ln.Addr(), err)
	case <-ctx.Done():
	}
	for began := time.Now(); ; {
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		err := srv.Shutdown(grace)
		cancel()
		if err == nil {
			break
		}
		if !keepWaiting(time.Since(began)) {
			endRequests()
			_ = srv.Close() // abort the requests that did not finish in time
			break
		}
	}
	<-ended
	return nil
}

// class determines how a request is routed.
type class int

const (
	read        class = iota // a read that any node can serve once it has the commits that the client has seen
	primaryRead              // a read that must go to the primary
	write                    // may write, so it must go to the primary
	// passthrough is a request for a path that is configured as not using any database. Whichever node receives
	// the request passes it to its own application.
	passthrough
)

// classify returns the class of a request, based on its path and method.
func (p *Proxy) classify(r *http.Request) class {
	matchesAny := func(patterns []string) bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, r.URL.Path) })
	}
	switch {
	case matchesAny(p.cfg.Rules.Passthrough):
		return passthrough
	case !safe(r.Method):
		return write
	case matchesAny(p.cfg.Rules.AlwaysPrimary):
		return primaryRead
	}
	return read
}

// safe reports whether the HTTP method is GET, HEAD or OPTIONS, which do not modify data.
func safe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// ServeHTTP implements [http.Handler].
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r, end := tolerateHalfClose(r)
	defer end()
	if r.Method == http.MethodConnect {
		p.refuse(w, http.StatusMethodNotAllowed, "CONNECT is not supported; this is not a forward proxy")
		return
	}
	if slices.Contains(r.Header.Values(headerVia), p.viaID()) {
		p.refuse(w, http.StatusLoopDetected,
			"proxy loop: the request has already passed through this proxy; "+
				"check the target of --proxy and the URLs that the application calls")
		return
	}
	marks, err := requestMarks(r, p.soleDatabase)
	if err != nil {
		p.refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	t := &delivery{p: p, w: w, class: p.classify(r), marks: marks}
	t.body.src = r.Body
	// Read a small request body into the buffer before the delivery timeouts start. A client that sends slowly
	// then neither uses up those timeouts nor keeps the application waiting.
	if r.ContentLength > 0 && !needsDuplex(r) {
		if _, err := io.Copy(io.Discard, t.body.reader()); err != nil {
			p.refuse(w, http.StatusBadRequest, "read the request body: "+err.Error())
			return
		}
	}
	outcome, err := t.run(r)
	if err != nil {
		outcome = Failed
	}
	p.cfg.Count(outcome)
	if err != nil {
		p.fail(w, r, t, err)
	}
}

// soleDatabase considers the proxied databases for which this node knows of at least one commit. If there is
// exactly one such database, it returns the name. Otherwise it returns "".
func (p *Proxy) soleDatabase() string {
	seen := p.cfg.Cluster.Seen().At
	for name := range seen {
		if len(seen) == 1 {
			return name
		}
	}
	return ""
}

// refuse rejects a request without passing it to an application.
func (p *Proxy) refuse(w http.ResponseWriter, code int, text string) {
	p.cfg.Count(Failed)
	http.Error(w, "lsnode: "+text, code)
}

// fail writes the error response for a request that got no usable response from an application.
func (p *Proxy) fail(w http.ResponseWriter, r *http.Request, t *delivery, err error) {
	// The client is gone or the server is stopping. Abort the connection, because returning without a response
	// would send an empty 200.
	if r.Context().Err() != nil {
		panic(http.ErrAbortHandler)
	}
	p.cfg.Logger.Warn("proxied request failed", "method", r.Method, "path", r.URL.Path,
		"sent", t.sent, "held", time.Since(t.began).Round(time.Millisecond), "error", err)
	switch {
	case errors.Is(err, ErrDeposed), errors.Is(err, errUnconfirmed):
		http.Error(w,
			fmt.Sprintf("lsnode: %s %s: the application responded, but its commits may be lost: "+
				"%v. Check the outcome before you retry.",
				r.Method, r.URL.Path, err), http.StatusBadGateway) // not 503, which many clients retry automatically
	case t.sent:
		http.Error(w,
			fmt.Sprintf("lsnode: %s %s: the application did not respond: %v. It may have processed the request; "+
				"check the outcome before you retry.",
				r.Method, r.URL.Path, err), http.StatusBadGateway)
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, fmt.Sprintf("lsnode: %s %s: no application received the request: %v. It is safe to retry.",
			r.Method, r.URL.Path, err), http.StatusServiceUnavailable)
	}
}
