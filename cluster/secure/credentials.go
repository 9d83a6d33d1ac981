package secure

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// Credentials prove in TLS handshakes that this process has the token, and identify its node. They are
// immutable and safe for concurrent use.
type Credentials struct {
	nodeID      string
	keyID       string
	certificate tls.Certificate
	pool        *x509.CertPool // contains only the cluster CA
}

// NewCredentials issues a certificate for a node. The node ID must be 1 to 64 bytes long.
func NewCredentials(t Token, nodeID string) (*Credentials, error) {
	if t.IsZero() {
		return nil, fmt.Errorf("create credentials: %w: the token is empty", ErrToken)
	}
	if nodeID == "" || len(nodeID) > maxNodeID {
		return nil, fmt.Errorf("create credentials: node ID %q must have 1 to %d bytes", nodeID, maxNodeID)
	}
	keyID, caKey := t.KeyID(), t.caKey()
	ca, err := newCA(caKey, keyID)
	if err != nil {
		return nil, err
	}
	certificate, err := newNodeCertificate(ca, caKey, keyID, nodeID)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	return &Credentials{nodeID: nodeID, keyID: keyID, certificate: certificate, pool: pool}, nil
}

// ClientConfig returns a new TLS configuration for dialing with the given ALPN protocol. The handshake
// succeeds only if the server has the token; [PeerID] then returns its node ID.
func (c *Credentials) ClientConfig(alpn string) *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		ServerName:   serverName(c.keyID),
		RootCAs:      c.pool,
		Certificates: []tls.Certificate{c.certificate},
		NextProtos:   []string{alpn},
		// By default crypto/tls starts with small records, which helps browsers but would only split a replicated
		// commit into more pieces.
		DynamicRecordSizingDisabled: true,
	}
}
