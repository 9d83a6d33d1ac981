package api

import (
	"crypto/tls"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/certificate"
)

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
