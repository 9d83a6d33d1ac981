// Package node is where a node listens for HTTP, who may ask there, and by which certificate.
package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// Endpoints is what this node's HTTP endpoints need beside the node: who may ask,
// the certificate, and where on this host they are found. It is safe for concurrent
// use.
type httpEndpoints struct {
	Config *config.Config // set before use
	Logger *slog.Logger   // set before use
	Access api.Access

	anyPort net.Listener     // until it is served; nil: a port was asked for
	cert    *api.Certificate // nil: plain HTTP

	mu         sync.Mutex
	said       api.Endpoint   // what the data dir says; no address: nothing yet; guarded by mu
	tokenFiles httpTokenFiles // that hold now; guarded by mu
}

// Open reads the files that the endpoints need. The data dir is there by then.
func (h *httpEndpoints) Open() error {
	if err := h.allow(filesOf(*h.Config)); err != nil {
		return err
	}
	if h.Config.HTTPCert == "" {
		return nil
	}
	var (
		local *x509.Certificate
		err   error
	)
	if h.Config.HTTPClientCA != "" {
		if local, err = api.MakeLocalCertificate(h.Config.DataDir); err != nil {
			return err
		}
	}
	files := api.Files{Cert: h.Config.HTTPCert, Key: h.Config.HTTPKey, ClientCA: h.Config.HTTPClientCA}
	h.cert, err = api.OpenCertificate(files, local, func(pin string) error {
		return h.say(func(e *api.Endpoint) { e.Pin = pin })
	}, h.Logger)
	return err
}

// Serve listens for HTTP, and says in the data dir where. The configuration is
// nil without TLS.
func (h *httpEndpoints) Serve() (net.Listener, *tls.Config, error) {
	listener, err := h.listen()
	if err != nil {
		return nil, nil, err
	}
	if err := h.say(func(e *api.Endpoint) { e.Address = listener.Addr().String() }); err != nil {
		return nil, nil, errors.Join(err, listener.Close())
	}
	if h.cert == nil {
		return listener, nil, nil
	}
	return listener, h.cert.TLS(), nil
}

// TokenFiles are those of a node's tokens; an empty path stands for none.
type httpTokenFiles struct{ Admin, Read, SQL string }

func filesOf(c config.Config) httpTokenFiles {
	return httpTokenFiles{Admin: c.HTTPAdminTokenFile, Read: c.HTTPReadTokenFile, SQL: c.HTTPSQLTokenFile}
}

// allow lets the tokens of these files hold, and no others. After an error all is as it was.
func (h *httpEndpoints) allow(files httpTokenFiles) error {
	tokens, err := api.LoadTokens(files.Admin, files.Read)
	if err != nil {
		return err
	}
	if tokens.SQL, err = api.ReadSQLTokens(files.SQL); err != nil {
		return err
	}
	if err := h.say(func(e *api.Endpoint) { e.Closed = len(tokens.Read) > 0 }); err != nil {
		return err
	}
	h.Access.Set(tokens)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tokenFiles = files
	return nil
}

// say changes what the data dir says of the endpoints, once they have an address.
func (h *httpEndpoints) say(change func(*api.Endpoint)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.said
	change(&next)
	if next.Address != "" && next != h.said {
		if err := api.WriteEndpoint(h.Config.DataDir, next); err != nil {
			return err
		}
	}
	h.said = next
	return nil
}

// Reload reads the files again: tokens by the names that they have in the new
// configuration. After an error all is as it was.
func (h *httpEndpoints) Reload(next config.Config) error {
	if h.cert != nil {
		if err := h.cert.Reload(); err != nil {
			return err
		}
	}
	return h.allow(filesOf(next))
}

// TokenFiles returns the files of tokens that hold now.
func (h *httpEndpoints) TokenFiles() httpTokenFiles {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tokenFiles
}

// URL is where other nodes' people find the endpoints.
func (h *httpEndpoints) URL() string {
	if h.Config.HTTPCert != "" {
		return "https://" + h.address()
	}
	return h.address()
}

// ListenAnyPort takes a port for the endpoints if any free one will do: the others
// are told which, so it has to be known before this node talks to them. One that was
// asked for is taken only when there is something to answer.
func (h *httpEndpoints) ListenAnyPort() (err error) {
	if _, port, err := net.SplitHostPort(h.Config.HTTP); err != nil || port != "0" {
		return nil
	}
	h.anyPort, err = listenOn(h.Config.HTTP)
	return err
}

// address is where the endpoints are, as the other nodes are told.
func (h *httpEndpoints) address() string {
	if h.anyPort == nil {
		return h.Config.HTTP
	}
	host, _, _ := net.SplitHostPort(h.Config.HTTP)
	_, port, _ := net.SplitHostPort(h.anyPort.Addr().String())
	return net.JoinHostPort(host, port)
}

// listen returns the endpoints' listener, which is the caller's from then on.
func (h *httpEndpoints) listen() (net.Listener, error) {
	if l := h.anyPort; l != nil {
		h.anyPort = nil
		return l, nil
	}
	return listenOn(h.Config.HTTP)
}

// PortsFree returns an error if something has a port that this node will need. It is asked before
// a join, since a node that ends afterwards would stay a member.
func (h *httpEndpoints) PortsFree() error {
	var errs []error
	look := func(address string) {
		l, err := listenOn(address)
		if err == nil {
			err = l.Close()
		}
		errs = append(errs, err)
	}
	if h.anyPort == nil {
		look(h.Config.HTTP)
	}
	for _, route := range h.Config.Proxies {
		look(route.Listen)
	}
	return errors.Join(errs...)
}

// Free tells whether a node could listen on an address of this host.
func portFree(address string) bool {
	l, err := listenOn(address)
	return err == nil && l.Close() == nil
}

func listenOn(address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP on %s: %w", address, err)
	}
	return l, nil
}

// Reachable returns an address of the endpoints that a browser takes: with the port that they
// have got, and this host's address where they listen on all.
func (h *httpEndpoints) Reachable(advertised string) string {
	host, port, _ := net.SplitHostPort(h.Config.HTTP)
	h.mu.Lock()
	_, got, err := net.SplitHostPort(h.said.Address)
	h.mu.Unlock()
	if err == nil {
		port = got
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(advertised)
	}
	return net.JoinHostPort(host, port)
}

// Close closes a port that was never served.
func (h *httpEndpoints) Close() error {
	if h.anyPort == nil {
		return nil
	}
	return h.anyPort.Close()
}
