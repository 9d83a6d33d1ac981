package secure

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"time"
)

// ErrPeer is wrapped when a peer presents no certificate of this cluster, or one without a node ID.
var ErrPeer = errors.New("peer is not authenticated as a node of this cluster")

const (
	maxNodeID = 64
	uriScheme = "lsnode"
)

// validFrom and validTo are the validity period of every certificate. validTo is the date that RFC 5280
// specifies for "no expiration".
var (
	validFrom = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	validTo   = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// newCA creates the cluster's CA certificate. It is identical on every node, because the key is derived
// from the token and all other fields are fixed.
func newCA(key ed25519.PrivateKey, keyID string) (*x509.Certificate, error) {
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "lsnode cluster " + keyID},
		NotBefore:             validFrom,
		NotAfter:              validTo,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true, // forbids intermediate CAs, so a node certificate cannot sign others
		KeyUsage:              x509.KeyUsageCertSign,
		SubjectKeyId:          subjectKeyID(key),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create cluster CA: %w", err)
	}
	return x509.ParseCertificate(der)
}

// newNodeCertificate generates a key pair and a certificate for a node.
func newNodeCertificate(ca *x509.Certificate, caKey ed25519.PrivateKey, keyID, nodeID string) (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create node key: %w", err)
	}
	template := &x509.Certificate{
		// SerialNumber is omitted so that a random one is generated.
		Subject:      pkix.Name{CommonName: nodeID},
		URIs:         []*url.URL{nodeURI(nodeID)},
		DNSNames:     []string{serverName(keyID)},
		NotBefore:    validFrom,
		NotAfter:     validTo,
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		SubjectKeyId: subjectKeyID(private),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca, public, caKey)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create node certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create node certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}, nil
}

// PeerID returns the node ID of the peer in a completed handshake.
func PeerID(state tls.ConnectionState) (string, error) {
	if len(state.VerifiedChains) == 0 || len(state.PeerCertificates) == 0 {
		return "", fmt.Errorf("identify peer: %w: no certificate", ErrPeer)
	}
	leaf := state.PeerCertificates[0]
	for _, uri := range leaf.URIs {
		if uri.Scheme == uriScheme && uri.Host == "node" && len(uri.Path) > 1 && len(uri.Path) <= maxNodeID+1 {
			return uri.Path[1:], nil
		}
	}
	return "", fmt.Errorf("identify peer: %w: its certificate contains no node ID", ErrPeer)
}

// nodeURI returns the URI that identifies a node in its certificate: lsnode://node/ID.
func nodeURI(nodeID string) *url.URL {
	return &url.URL{Scheme: uriScheme, Host: "node", Path: "/" + nodeID}
}

// serverName builds a TLS server name from the key ID of a cluster token. Nodes have no host names that a
// certificate could vouch for, so clients verify this name instead.
func serverName(keyID string) string { return keyID + serverSuffix }

const serverSuffix = ".key.lsnode.internal"

func subjectKeyID(key ed25519.PrivateKey) []byte {
	sum := sha256.Sum256(key.Public().(ed25519.PublicKey))
	return sum[:20]
}
