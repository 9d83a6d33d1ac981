package api

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/internal/sys/ownedfile"
)

// clientFile is the file in the data directory that holds a client certificate and key for local clients. A
// node that requires client certificates creates it.
const clientFile = "http-client.pem"

// LocalClient returns a client for the node that uses dataDir on this host. The client's Token is empty; set it
// to change the cluster. If the node requires a token even to read status, the client falls back to the cluster
// token in dataDir. LocalClient returns the errors of [ReadEndpoint].
//
// With TLS, the client ignores the names in the node's certificate. It checks the public key against the digest
// in the data directory instead. It rereads that digest for each connection, so it keeps working after the
// certificate is replaced.
func LocalClient(dataDir string) (*Client, error) {
	e, err := ReadEndpoint(dataDir)
	if err != nil {
		return nil, err
	}
	c := &Client{Address: e.Address, Reserve: func() string { return tokenForReads(dataDir) }}
	if e.Pin != "" {
		c.TLS = pinnedTLS(dataDir)
	}
	return c, nil
}

// tokenForReads returns the cluster token if the local node requires a token for reading status. Otherwise, or
// on an error, it returns "".
//
// Sending the token needlessly is a risk: the node may have died, and another process may now listen on its
// port.
func tokenForReads(dataDir string) string {
	e, err := ReadEndpoint(dataDir)
	if err != nil || !e.Closed {
		return ""
	}
	token, err := LocalToken(dataDir)
	if err != nil {
		return "" // without a token, the caller gets the node's 401 response, which says what is needed
	}
	return token
}

// errPin means that the server's public key does not match the digest in the data directory.
var errPin = errors.New("the server's certificate does not match the key recorded in the data directory; " +
	"another process is listening at that address")

// pinnedTLS returns a client configuration that accepts only the public key recorded in the data directory.
// It presents the certificate in clientFile if that file exists.
func pinnedTLS(dataDir string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		// Skip the host name and CA checks. VerifyConnection still runs, and accepts only the public key that is
		// recorded in the data directory.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			e, err := ReadEndpoint(dataDir)
			if err != nil {
				return err
			}
			if e.Pin == "" || len(s.PeerCertificates) == 0 || certificate.PinOf(s.PeerCertificates[0]) != e.Pin {
				return errPin
			}
			return nil
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			body, err := ownedfile.Read(dataDir, clientFile)
			if errors.Is(err, fs.ErrNotExist) {
				return &tls.Certificate{}, nil // send no certificate; the node may not require one
			}
			var pair tls.Certificate
			if err == nil {
				pair, err = tls.X509KeyPair(body, body)
			}
			if err != nil {
				return nil, fmt.Errorf("read this host's client certificate: %w", err)
			}
			return &pair, nil
		},
	}
}

// MakeLocalCertificate creates a key and a self-signed client certificate and stores them in the data
// directory. A client on this host presents the certificate to prove that it can read that directory. For
// as long as the node runs, it accepts this certificate in addition to those signed by its client CAs.
func MakeLocalCertificate(dataDir string) (*x509.Certificate, error) {
	cert, body, err := selfSigned("lsnode on this host", time.Now())
	if err == nil {
		err = atomicfile.WriteFile(filepath.Join(dataDir, clientFile), body, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("create a client certificate for this host: %w", err)
	}
	return cert, nil
}

// selfSigned creates a client certificate. It also returns the certificate and its private key as PEM.
func selfSigned(name string, now time.Time) (*x509.Certificate, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name}, // x509 generates a random serial number
		NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(100, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, err
	}
	var b bytes.Buffer
	err = errors.Join(pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.Encode(&b, &pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
	return cert, b.Bytes(), err
}
