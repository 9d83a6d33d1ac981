package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Headers between proxies, and from a proxy to its application.
const (
	headerNumber = "Lsnode-Proxy"  // request to Peers: which of its proxies is meant
	headerFailed = "Lsnode-Failed" // answer of Peers: it is not the application's, and what is known
	headerVia    = "Lsnode-Via"    // request to an application: which proxies it has come through
	headerNode   = "Lsnode-Node"   // answer to a client: name of the node whose application has answered
)

// markTimeout bounds how long an answer is held up to find out its marks.
const markTimeout = 5 * time.Second

// applicationHost stands for the application here in the URL of a request to it.
const applicationHost = "application"

var (
	errRefused = errors.New("the primary's proxy has not handed it on")
	errBroken  = errors.New("the primary's application has not answered")
	errGone    = errors.New("the node that was primary is primary no longer")
)

// attempt is one try to hand a request to an application.
type attempt struct {
	trip *trip
	err  error // why it has failed; set by the reverse proxy before it returns
	sent atomic.Bool
	// headed is called when the answer's header has come.
	headed func()
}

type attemptKey struct{}

func attemptOf(ctx context.Context) *attempt { return ctx.Value(attemptKey{}).(*attempt) }

// attempt hands the request on through a reverse proxy, to a node or, if that is
// empty, to the application here. Nil means that an answer was given. start bounds
// the time until the request is on its way.
func (t *trip) attempt(start context.Context, r *http.Request, through *httputil.ReverseProxy, node string) error {
	if t.class == write && t.writable != 0 && node == "" {
		t.p.writes.enter()
		defer t.p.writes.leave()
		if t.p.cfg.Cluster.View().Writable != t.writable { // looked at anew now that it is counted
			return errNoPrimary
		}
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	a := &attempt{trip: t, headed: func() {}}
	ctx = context.WithValue(ctx, attemptKey{}, a)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { a.sent.Store(true) }})
	stop := context.AfterFunc(start, func() {
		if !a.sent.Load() {
			cancel(context.Cause(start))
		}
	})
	defer stop()
	if node != "" {
		defer t.watch(ctx, a, node, cancel)()
	}
	out := r.WithContext(ctx)
	if r.ContentLength != 0 && r.Body != nil {
		out.Body = t.body.reader()
	}
	out.URL = withHost(r.URL, cmp.Or(node, applicationHost))
	through.ServeHTTP(t.w, out)
	if a.sent.Load() && !errors.Is(a.err, errRefused) {
		t.sent = true
		t.broken++
	}
	if a.err != nil && context.Cause(ctx) != nil && r.Context().Err() == nil {
		return fmt.Errorf("%w: %w", context.Cause(ctx), a.err)
	}
	return a.err
}

// watch ends an attempt at another node that has not begun to answer once that
// can't be hoped for: a safe request when another node is primary, any when the
// node is dead besides. A connection to a host that is gone says nothing for long.
// The returned function ends it.
func (t *trip) watch(ctx context.Context, a *attempt, node string, cancel context.CancelCauseFunc) (end func()) {
	ctx, stop := context.WithCancel(ctx)
	a.headed = stop
	done := make(chan struct{})
	go func() { // end waits for it
		defer close(done)
		for {
			view := t.p.cfg.Cluster.View()
			if view.Primary != node && view.Primary != "" && (t.class != write || !t.p.cfg.Cluster.Alive(node)) {
				cancel(errGone)
				return
			}
			select {
			case <-view.Changed:
			case <-time.After(time.Second):
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() {
		stop()
		<-done
	}
}

// reverse returns a reverse proxy whose attempts fail without an answer.
func (p *Proxy) reverse(transport http.RoundTripper, rewrite func(*httputil.ProxyRequest)) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.Host = hostOf(r.In)
			r.Out.Trailer = r.In.Trailer           // has its values once the body was read
			r.Out.URL.RawQuery = r.In.URL.RawQuery // as it is, also what Go can't parse
			if r.Out.Body != nil && r.Out.Body != http.NoBody {
				body := &attemptOf(r.In.Context()).trip.body
				r.Out.GetBody = func() (io.ReadCloser, error) {
					if !body.again() {
						return nil, errBodyGone
					}
					return body.reader(), nil
				}
			}
			rewrite(r)
		},
		ModifyResponse: func(answer *http.Response) error {
			a := attemptOf(answer.Request.Context())
			a.headed()
			return a.trip.answered(answer)
		},
		ErrorHandler: func(_ http.ResponseWriter, r *http.Request, err error) { attemptOf(r.Context()).err = err },
	}
}

// toApplication makes a request one to the application here.
func (p *Proxy) toApplication(r *httputil.ProxyRequest) {
	p.forwardedFor(r)
	p.via(r)
}

// via notes that a request has come through this proxy, so that it is known again
// if its application sends it there.
func (p *Proxy) via(r *httputil.ProxyRequest) {
	stripOwn(r.Out.Header)
	r.Out.Header[headerVia] = slices.Concat(r.In.Header.Values(headerVia), []string{p.mark()})
}

// mark is how this proxy knows requests that have come through it.
func (p *Proxy) mark() string {
	id, _ := p.cfg.Cluster.Self()
	return id + "/" + strconv.Itoa(p.cfg.Number)
}

// toPrimary makes a request one to the primary's Peers.
func (p *Proxy) toPrimary(r *httputil.ProxyRequest) {
	p.forwardedFor(r)
	stripOwn(r.Out.Header)
	r.Out.Header[headerVia] = r.In.Header.Values(headerVia)
	r.Out.Header.Set(headerNumber, strconv.Itoa(p.cfg.Number))
}

// keepForwarded passes on the headers that say for whom a request is made.
func keepForwarded(r *httputil.ProxyRequest) {
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if v, ok := r.In.Header[name]; ok {
			r.Out.Header[name] = v
		}
	}
}

// forwardedFor says for whom the request is made. What stands in front of this
// proxy, and may have ended TLS, has said it better.
func (p *Proxy) forwardedFor(r *httputil.ProxyRequest) {
	keepForwarded(r)
	host, proto := r.Out.Header["X-Forwarded-Host"], r.Out.Header["X-Forwarded-Proto"]
	r.SetXForwarded()
	if host != nil {
		r.Out.Header["X-Forwarded-Host"] = host
	}
	if proto != nil {
		r.Out.Header["X-Forwarded-Proto"] = proto
	}
}

// stripOwn takes away what only proxies say to each other.
func stripOwn(h http.Header) {
	for name := range h {
		if strings.HasPrefix(name, "Lsnode-") && name != HeaderBookmark {
			h.Del(name)
		}
	}
}
