package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/listener"
)

// Peers answers other nodes' proxies, with the applications of this node while it
// is primary. It forwards nothing. It is safe for concurrent use.
type Peers struct {
	proxies []*Proxy
	through []*httputil.ReverseProxy // to the application of each
	logger  *slog.Logger
	last    atomic.Pointer[time.Time] // when a request came last
	conns   *listener.Inbox
	linger  time.Duration
}

// NewPeers returns the other nodes' way to the applications behind proxies, each
// at the place of its number.
func NewPeers(proxies []*Proxy, logger *slog.Logger) *Peers {
	s := &Peers{proxies: proxies, logger: logger, linger: lingerTime, conns: listener.NewInbox()}
	for _, p := range proxies {
		s.through = append(s.through, p.reverse(p.here, func(r *httputil.ProxyRequest) {
			keepForwarded(r) // the other node's proxy has said it
			p.via(r)
		}))
	}
	return s
}

// Offer takes a connection that another node's proxy has made.
func (s *Peers) Offer(conn net.Conn) { s.conns.Offer(conn) }

// lingerTime is for how long other nodes' proxies are refused before their idle
// connections are closed: one that doesn't know yet that this node is primary no
// longer would send a write on a connection that is being closed, and never learn
// whether it has arrived.
const lingerTime = 500 * time.Millisecond

// Run answers on the connections that are offered until ctx ends, lingers if it
// has answered any lately, and then returns nil.
func (s *Peers) Run(ctx context.Context) error {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() {
		if last := s.last.Load(); last != nil && time.Since(*last) < idleTimeout {
			time.AfterFunc(s.linger, end)
			return
		}
		end()
	})()
	return run(life, s.conns, s, 0, s.logger, func(time.Duration) bool { return false })
}

// ServeHTTP implements [http.Handler].
func (s *Peers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	now := time.Now()
	s.last.Store(&now)
	number, err := strconv.Atoi(r.Header.Get(headerNumber))
	if err != nil || number < 0 || number >= len(s.proxies) {
		failPeer(w, failedRefused,
			fmt.Errorf("it has %d proxies, and number %q, counted from 0, is asked for: give --proxy on all nodes, in the same order",
				len(s.proxies), r.Header.Get(headerNumber)))
		return
	}
	p := s.proxies[number]
	view := p.cfg.Cluster.View()
	if view.Writable == 0 {
		failPeer(w, failedRefused, errNoPrimary)
		return
	}
	t := &trip{p: p, w: w, class: strong, inner: true, writable: view.Writable, before: p.cfg.Cluster.Seen()}
	if !safe(r.Method) {
		t.class = write
	}
	t.body.src = r.Body
	start, cancel := context.WithTimeout(r.Context(), dialTimeout)
	defer cancel()
	switch err := t.attempt(start, r, s.through[number], ""); {
	case err == nil:
	case errors.Is(err, ErrDeposed), errors.Is(err, errUnconfirmed):
		failPeer(w, failedUncertain, err)
	case t.sent:
		failPeer(w, failedBroken, err)
	default:
		failPeer(w, failedRefused, err)
	}
}

// failPeer tells the other node's proxy what became of a request.
func failPeer(w http.ResponseWriter, kind string, err error) {
	w.Header().Set(headerFailed, kind+": "+oneLine(err))
	w.WriteHeader(http.StatusServiceUnavailable)
}

// oneLine returns an error's text as a header can carry it.
func oneLine(err error) string {
	text := []byte(err.Error())
	for i, c := range text {
		if c < ' ' || c > '~' {
			text[i] = ' '
		}
	}
	return string(text[:min(len(text), 1000)])
}
