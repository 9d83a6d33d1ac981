package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// httpEndpoints manages the listener, access tokens and TLS certificate of the node's HTTP API, and
// publishes the API's address in the data directory. It is safe for concurrent use.
type httpEndpoints struct {
	Config  *config.Config  // must be set before any method is called
	Logger  *slog.Logger    // must be set before any method is called
	Network network.Network // must be set before any method is called
	Access  httpapi.Access

	// anyPort holds the HTTP listener from startup until serving begins, if the configured port is 0. Listening
	// that early lets the node learn its actual port and advertise it.
	anyPort net.Listener
	cert    *certificate.Certificate // nil for plain HTTP

	mu sync.Mutex
	// published tells local clients how to reach the API. It is written to the data directory once its Address
	// is set. Guarded by mu.
	published  api.Endpoint
	tokenFiles httpTokenFiles // the token files in effect; guarded by mu
}

// open loads the token files and the certificate. The data directory must exist.
func (h *httpEndpoints) open() error {
	if err := h.loadTokens(tokenFilesOf(*h.Config)); err != nil {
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
	files := certificate.Files{Cert: h.Config.HTTPCert, Key: h.Config.HTTPKey, ClientCA: h.Config.HTTPClientCA}
	h.cert, err = certificate.Open(files, local, func(pin string) error {
		return h.publish(func(e *api.Endpoint) { e.Pin = pin })
	}, h.Logger)
	return err
}

// startListening returns the HTTP listener and publishes its address in the data directory. The TLS
// configuration is nil for plain HTTP.
func (h *httpEndpoints) startListening() (net.Listener, *tls.Config, error) {
	listener, err := h.listen()
	if err != nil {
		return nil, nil, err
	}
	if err := h.publish(func(e *api.Endpoint) { e.Address = listener.Addr().String() }); err != nil {
		return nil, nil, errors.Join(err, listener.Close())
	}
	if h.cert == nil {
		return listener, nil, nil
	}
	return listener, h.cert.TLS(), nil
}

// httpTokenFiles holds the paths of the HTTP token files. An empty path means no file.
type httpTokenFiles struct{ Admin, Read, SQL string }

func tokenFilesOf(c config.Config) httpTokenFiles {
	return httpTokenFiles{Admin: c.HTTPAdminTokenFile, Read: c.HTTPReadTokenFile, SQL: c.HTTPSQLTokenFile}
}

// loadTokens replaces the accepted tokens with those in files. On error nothing changes.
func (h *httpEndpoints) loadTokens(files httpTokenFiles) error {
	tokens, err := httpapi.LoadTokens(files.Admin, files.Read)
	if err != nil {
		return err
	}
	if tokens.SQL, err = httpapi.ReadSQLTokens(files.SQL); err != nil {
		return err
	}
	if err := h.publish(func(e *api.Endpoint) { e.Closed = len(tokens.Read) > 0 }); err != nil {
		return err
	}
	h.Access.Set(tokens)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tokenFiles = files
	return nil
}

// publish updates the file in the data directory that tells local clients how to reach the HTTP API. The
// callback edits the file's contents. Nothing is written until the API's address is known.
func (h *httpEndpoints) publish(change func(*api.Endpoint)) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.published
	change(&next)
	if next.Address != "" && next != h.published {
		if err := api.WriteEndpoint(h.Config.DataDir, next); err != nil {
			return err
		}
	}
	h.published = next
	return nil
}

// reload reads the TLS certificate again and loads the token files of the new configuration. On error the
// accepted tokens are unchanged.
func (h *httpEndpoints) reload(next config.Config) error {
	if h.cert != nil {
		if err := h.cert.Reload(); err != nil {
			return err
		}
	}
	return h.loadTokens(tokenFilesOf(next))
}

// currentTokenFiles returns the token files in effect.
func (h *httpEndpoints) currentTokenFiles() httpTokenFiles {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tokenFiles
}

// advertisedURL returns the HTTP address that is advertised to other nodes. It has a scheme only with TLS.
func (h *httpEndpoints) advertisedURL() string {
	if h.Config.HTTPCert != "" {
		return "https://" + h.address()
	}
	return h.address()
}

// listenAnyPort opens the listener early if the configured port is 0, because the actual port must be known
// before this node advertises it to others. A fixed port is opened only when the node is ready to serve
// requests.
func (h *httpEndpoints) listenAnyPort() (err error) {
	if _, port, err := net.SplitHostPort(h.Config.HTTP); err != nil || port != "0" {
		return nil
	}
	h.anyPort, err = h.listenOn(h.Config.HTTP)
	return err
}

// The address method returns the HTTP address to advertise. If the configured port is 0, it fills in the port
// that the kernel chose.
//
// Call it before the HTTP server starts. The port is read from a listener that the server later takes over.
func (h *httpEndpoints) address() string {
	if h.anyPort == nil {
		return h.Config.HTTP
	}
	host, _, _ := net.SplitHostPort(h.Config.HTTP)
	_, port, _ := net.SplitHostPort(h.anyPort.Addr().String())
	return net.JoinHostPort(host, port)
}

// listen returns the HTTP listener, which the caller then owns.
func (h *httpEndpoints) listen() (net.Listener, error) {
	if l := h.anyPort; l != nil {
		h.anyPort = nil
		return l, nil
	}
	return h.listenOn(h.Config.HTTP)
}

// checkPortsFree returns an error if the node cannot listen on its HTTP address or a proxy address. It runs
// before joining, because a node that exits after joining would remain a member.
func (h *httpEndpoints) checkPortsFree() error {
	var errs []error
	check := func(address string) {
		l, err := h.listenOn(address)
		if err == nil {
			err = l.Close()
		}
		errs = append(errs, err)
	}
	if h.anyPort == nil {
		check(h.Config.HTTP)
	}
	for _, route := range h.Config.Proxies {
		check(route.Listen)
	}
	return errors.Join(errs...)
}

// portFree reports whether this process can listen on address.
func (h *httpEndpoints) portFree(address string) bool {
	l, err := h.listenOn(address)
	return err == nil && l.Close() == nil
}

func (h *httpEndpoints) listenOn(address string) (net.Listener, error) {
	l, err := h.Network.Listen(context.Background(), net.ListenConfig{}, address)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP on %s: %w", address, err)
	}
	return l, nil
}

// browserAddress returns an address at which a browser can reach the HTTP API, with the port actually in
// use. If the API listens on all interfaces, the host is taken from the advertised address.
func (h *httpEndpoints) browserAddress(advertised string) string {
	host, port, _ := net.SplitHostPort(h.Config.HTTP)
	h.mu.Lock()
	_, got, err := net.SplitHostPort(h.published.Address)
	h.mu.Unlock()
	if err == nil {
		port = got
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(advertised)
	}
	return net.JoinHostPort(host, port)
}

// Close closes the listener that listenAnyPort opened, unless it has been handed to the HTTP server.
func (h *httpEndpoints) Close() error {
	if h.anyPort == nil {
		return nil
	}
	return h.anyPort.Close()
}
