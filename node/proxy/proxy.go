package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/listener"
)

// Bounds on what one client can hold.
const (
	maxHeader       = 64 << 10
	headerTimeout   = 10 * time.Second
	idleTimeout     = 2 * time.Minute
	shutdownTimeout = 3 * time.Second
	dialTimeout     = 3 * time.Second
)

// Proxy answers the clients of one application. It is safe for concurrent use.
type Proxy struct {
	cfg    Config
	here   *http.Transport // to the application on this node
	there  *http.Transport // to other nodes' Peers; the host of a URL is a node's ID
	local  *httputil.ReverseProxy
	remote *httputil.ReverseProxy
	held   atomic.Int64 // requests that are held now
	writes flight       // at the application here while this node is primary
}

// New returns a proxy. It holds nothing until [Proxy.Run] but the connections of
// requests that it answers.
func New(cfg Config) *Proxy {
	p := &Proxy{cfg: cfg.withDefaults()}
	p.here = newTransport(keptHere, func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", p.cfg.Route.Target)
	})
	p.there = newTransport(keptThere, func(ctx context.Context, _, address string) (net.Conn, error) {
		node, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		return p.cfg.Cluster.Dial(ctx, node)
	})
	p.local, p.remote = p.reverse(p.here, p.toApplication), p.reverse(p.there, p.toPrimary)
	return p
}

// How long connections without a request are kept. Applications close theirs after two seconds and
// more, and a write that comes at that moment is lost.
const (
	keptHere  = time.Second
	keptThere = time.Minute
)

// newTransport returns a transport that keeps connections for the requests that
// come next, and passes on what it gets as it is.
func newTransport(kept time.Duration, dial func(ctx context.Context, network,
	address string) (net.Conn, error)) *http.Transport {
	return &http.Transport{
		DialContext: dial, DisableCompression: true,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: kept, MaxResponseHeaderBytes: maxHeader * 4,
	}
}

// Run answers clients that come in on ln until ctx ends, lets what is being
// answered finish for a few seconds, and closes ln. It returns nil after such an
// end.
func (p *Proxy) Run(ctx context.Context, ln net.Listener) error {
	defer p.here.CloseIdleConnections()
	defer p.there.CloseIdleConnections()
	return run(ctx, ln, p, p.cfg.MaxConns, p.cfg.Logger, func(since time.Duration) bool {
		return p.held.Load() > 0 && since < p.cfg.Rules.Hold
	})
}

// CloseIdle closes connections to other nodes on which no request is under way: the
// next ones make new ones.
func (p *Proxy) CloseIdle() { p.there.CloseIdleConnections() }

// run serves HTTP on ln until ctx ends, on so many connections at most; 0: on all. patient tells whether
// more than a moment is to be waited then for what is not answered.
func run(ctx context.Context, ln net.Listener, h http.Handler, most int, logger *slog.Logger,
	patient func(since time.Duration) bool) error {
	requests, endRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer endRequests()
	srv := &http.Server{
		Handler: h, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		BaseContext: func(net.Listener) context.Context { return serving(requests) },
		ErrorLog:    slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	if most > 0 {
		listener.LimitConns(srv, most)
	}
	ended := make(chan error, 1)
	go func() { ended <- srv.Serve(ln) }() // waited for below, on both ways out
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
		if !patient(time.Since(began)) {
			endRequests()
			_ = srv.Close() // cuts off what is not answered in time
			break
		}
	}
	<-ended
	return nil
}

// class is what a request is to the proxy.
type class int

const (
	read   class = iota // answered where its client's marks are
	strong              // a read that the primary has to answer
	write               // the primary has to answer it
	pass                // has nothing to do with a database
)

// classify sorts a request.
func (p *Proxy) classify(r *http.Request) class {
	under := func(patterns []string) bool {
		return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, r.URL.Path) })
	}
	switch {
	case under(p.cfg.Rules.Passthrough):
		return pass
	case !safe(r.Method):
		return write
	case under(p.cfg.Rules.AlwaysPrimary):
		return strong
	}
	return read
}

// safe tells whether a request of a method changes nothing.
func safe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// ServeHTTP implements [http.Handler].
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r, end := patient(r)
	defer end()
	if r.Method == http.MethodConnect {
		p.refuse(w, http.StatusMethodNotAllowed, "CONNECT: this is no proxy for other hosts")
		return
	}
	if slices.Contains(r.Header.Values(headerVia), p.mark()) {
		p.refuse(w, http.StatusLoopDetected,
			"the request has come through this application's proxy already: the target of --proxy, or what the application calls, leads back to it")
		return
	}
	marks, err := carried(r, p.sole())
	if err != nil {
		p.refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	t := &trip{p: p, w: w, class: p.classify(r), marks: marks}
	t.body.src = r.Body
	outcome, err := t.run(r)
	if err != nil {
		outcome = Failed
	}
	p.cfg.Count(outcome)
	if err != nil {
		p.fail(w, r, t, err)
	}
}

// sole returns the name of the only database, or "".
func (p *Proxy) sole() string {
	seen := p.cfg.Cluster.Seen().At
	for name := range seen {
		if len(seen) == 1 {
			return name
		}
	}
	return ""
}

// refuse answers what no application is to see.
func (p *Proxy) refuse(w http.ResponseWriter, code int, text string) {
	p.cfg.Count(Failed)
	http.Error(w, "lsnode: "+text, code)
}

// fail answers a request that no application has answered.
func (p *Proxy) fail(w http.ResponseWriter, r *http.Request, t *trip, err error) {
	if r.Context().Err() != nil { // nobody listens; to return would say that all is well
		panic(http.ErrAbortHandler)
	}
	p.cfg.Logger.Warn("a request was not answered by the application", "method", r.Method, "path", r.URL.Path,
		"sent", t.sent, "held", time.Since(t.began).Round(time.Millisecond), "error", err)
	switch {
	case errors.Is(err, ErrDeposed), errors.Is(err, errUnconfirmed):
		http.Error(w,
			fmt.Sprintf("lsnode: %s %s: the application has answered, but its commits may be lost: %v. Look before you try again.",
				r.Method, r.URL.Path, err), http.StatusBadGateway) // not 503, after which many clients try again
	case t.sent:
		http.Error(w,
			fmt.Sprintf("lsnode: %s %s: the application has not answered: %v. It may have done what was asked: look before you try again.",
				r.Method, r.URL.Path, err), http.StatusBadGateway)
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, fmt.Sprintf("lsnode: %s %s: no application has got the request: %v. It can be tried again.",
			r.Method, r.URL.Path, err), http.StatusServiceUnavailable)
	}
}
