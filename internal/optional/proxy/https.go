package proxy

// This file opens and closes port 443, and redirects to it. http2.go has what differs for HTTP/2.

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/network"
)

// Certificates supplies a proxy's certificates for HTTPS. It must be safe for concurrent use.
type Certificates interface {
	// Certificate returns the certificate for a host name in lowercase. For any other name, including the empty one, it
	// returns the newest certificate. It returns nil only if there is none at all. The result has its Leaf set.
	// It is called for every handshake and every plain request, so it must be cheap.
	Certificate(name string) *tls.Certificate
	// Changed returns a channel that is closed when the first certificate has arrived, or the last one has gone. It may
	// also be closed for other changes.
	Changed() <-chan struct{}
	// ServeChallenge responds if r is a certificate authority's challenge for this cluster, and reports whether it did.
	// It sees every client's request first, on both ports.
	ServeChallenge(w http.ResponseWriter, r *http.Request) bool
}

// PortState describes a proxy's port for HTTPS. Without a certificate, the port is not open, and Err is nil.
type PortState struct {
	Address string
	Open    bool
	Err     error // why the port cannot be opened although there is a certificate
}

// HTTPSAddress returns the address for HTTPS of a proxy that serves plain HTTP on listen.
func HTTPSAddress(listen string) string {
	host, _, _ := net.SplitHostPort(listen) // a validated route has a port
	return net.JoinHostPort(host, "443")
}

// IsOnPort80 reports whether a proxy listens on the standard port for plain HTTP. A proxy on another port is normally behind a
// web server, which needs port 443 itself.
func IsOnPort80(listen string) bool { return strings.HasSuffix(listen, ":80") }

// HTTPSPort returns the state of the port for HTTPS.
func (p *Proxy) HTTPSPort() PortState {
	if state := p.https.state.Load(); state != nil {
		return *state
	}
	return PortState{Address: p.https.address}
}

const (
	// listenInterval is how often a taken port is tried, because a web server may be about to release it.
	listenInterval = 250 * time.Millisecond
	// redirectCaching keeps a browser from remembering the redirect indefinitely, which would outlast "--https off".
	redirectCaching = "private, max-age=3600"
)

// httpsPort listens for HTTPS while there is a certificate. It is safe for concurrent use.
type httpsPort struct {
	certificates Certificates // nil if the proxy never serves HTTPS
	address      string
	logger       *slog.Logger
	state        atomic.Pointer[PortState] // nil before the first attempt
}

// serveFunc serves TLS on a listener until its context is done, and closes the listener.
type serveFunc func(context.Context, net.Listener, *tls.Config) error

// run calls serve whenever there is a certificate and the port is free, until ctx is done. It calls tried after each
// attempt to open the port, and before it returns.
func (s *httpsPort) run(ctx context.Context, serve serveFunc, tried func()) {
	defer tried()
	for s.certificates != nil && ctx.Err() == nil {
		changed := s.certificates.Changed()
		ln, err := s.listen(ctx)
		tried()
		if ln != nil {
			err = s.serveWhileCertified(ctx, ln, serve)
		}
		if ln != nil && err == nil {
			continue
		}
		var retry <-chan time.Time
		if err != nil {
			retry = time.After(listenInterval)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// listen opens the port and records the result. It returns neither a listener nor an error if there is no certificate.
func (s *httpsPort) listen(ctx context.Context) (ln net.Listener, err error) {
	if s.certificates.Certificate("") != nil {
		ln, err = network.From(ctx).Listen(ctx, net.ListenConfig{}, s.address)
	}
	s.record(ln != nil, err)
	return ln, err
}

// record stores the port's state, and logs a change.
func (s *httpsPort) record(open bool, err error) {
	var before PortState
	if old := s.state.Swap(&PortState{Address: s.address, Open: open, Err: err}); old != nil {
		before = *old
	}
	switch {
	case err != nil && before.Err == nil:
		s.logger.Warn("cannot serve HTTPS; retrying until the port is free", "listen", s.address, "error", err)
	case open && !before.Open:
		s.logger.Info("serving HTTPS", "listen", s.address)
	case err == nil && !open && before.Open:
		s.logger.Info("stopped serving HTTPS, because there is no certificate", "listen", s.address)
	}
}

// serveWhileCertified calls serve, and stops it once there is no certificate.
func (s *httpsPort) serveWhileCertified(ctx context.Context, ln net.Listener, serve serveFunc) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, ln, s.tlsConfig()) }()
	for {
		changed := s.certificates.Changed()
		if s.certificates.Certificate("") == nil {
			s.record(false, nil)
			stop()
			return <-ended
		}
		select {
		case <-changed:
		case err := <-ended:
			if err != nil {
				s.record(false, err)
			}
			return err
		}
	}
}

func (s *httpsPort) tlsConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{protocolHTTP2, "http/1.1"},
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return s.certificates.Certificate(strings.ToLower(hello.ServerName)), nil
		}}
}

// intercept responds to a challenge, or redirects to HTTPS. It reports whether it has responded.
func (s *httpsPort) intercept(w http.ResponseWriter, r *http.Request) bool {
	return s.certificates != nil && (s.certificates.ServeChallenge(w, r) || s.redirect(w, r))
}

// redirect sends a plain request to the open port, if a certificate covers its host. It reports whether it has responded.
func (s *httpsPort) redirect(w http.ResponseWriter, r *http.Request) bool {
	// A CDN that has terminated TLS would follow the redirect forever.
	if state := s.state.Load(); r.TLS != nil || state == nil || !state.Open || isForwardedHTTPS(r.Header) {
		return false
	}
	name := strings.ToLower((&url.URL{Host: r.Host}).Hostname())
	if cert := s.certificates.Certificate(name); cert == nil || cert.Leaf.VerifyHostname(name) != nil {
		return false
	}
	host := strings.TrimSuffix(net.JoinHostPort(name, ""), ":") // puts an IPv6 address in brackets
	w.Header().Set("Location", "https://"+host+r.URL.RequestURI())
	w.Header().Set("Cache-Control", redirectCaching)
	w.WriteHeader(http.StatusPermanentRedirect)
	return true
}
