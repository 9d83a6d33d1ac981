package api

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"

	"github.com/lsnode/lsnode/internal/core/certificate"
)

// Certificate is the TLS certificate of a node's HTTP API. See [certificate.Certificate].
type Certificate = certificate.Certificate

// Files names the PEM files of a [Certificate].
type Files = certificate.Files

// OpenCertificate loads the TLS certificate and key for a node's HTTP API. The certificate is reloaded when
// its files change. [certificate.Open] describes the arguments.
func OpenCertificate(files Files, local *x509.Certificate, changed func(pin string) error,
	log *slog.Logger) (*Certificate, error) {
	return certificate.Open(files, local, changed, log)
}

// RemoteTLS returns a TLS configuration for a client of a remote node. It trusts the CAs in caFile, or the
// system's CAs if caFile is empty. If certFile is set, it presents that client certificate.
func RemoteTLS(caFile, certFile, keyFile string) (*tls.Config, error) {
	pool, err := certificate.ReadPool(caFile, "--http-ca")
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool}
	if certFile != "" {
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("read client certificate %s with key %s: %w", certFile, keyFile, err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}
