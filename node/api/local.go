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

	"github.com/lsnode/lsnode/node/api/certificate"
)

// clientFile is where, in its data dir, a node that wants certificates of its
// clients keeps one for those on its host who may read the data dir.
const clientFile = "http-client.pem"

// LocalClient returns a client of the node that runs on a data dir of this host. It
// has no token for what changes the cluster. Whatever name its certificate is made
// out to, the node is known by its key: the data dir says which that is, also after
// the certificate was replaced. Errors are those of [ReadEndpoint].
func LocalClient(dataDir string) (*Client, error) {
	e, err := ReadEndpoint(dataDir)
	if err != nil {
		return nil, err
	}
	c := &Client{Address: e.Address, Reserve: func() string { return readingToken(dataDir) }}
	if e.Pin != "" {
		c.TLS = pinnedTLS(dataDir)
	}
	return c, nil
}

// readingToken returns the cluster's token if the data dir says that reading needs
// one: to whoever else may have taken a dead node's port it is not told.
func readingToken(dataDir string) string {
	e, err := ReadEndpoint(dataDir)
	if err != nil || !e.Closed {
		return ""
	}
	token, err := ReadToken(filepath.Join(dataDir, TokenFile))
	if err != nil {
		return "" // the node's refusal says what is missing
	}
	return token
}

// errPin says that a server is not the node of a data dir.
var errPin = errors.New("its certificate has another key than the node of the data dir: something else listens there")

// pinnedTLS accepts the one key that the data dir names, and presents the
// certificate that the node has made for its host, if it is there.
func pinnedTLS(dataDir string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		// Names and authorities say nothing of a key that is known: VerifyConnection,
		// which is called in any case, compares that one.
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
			path := filepath.Join(dataDir, clientFile)
			pair, err := tls.LoadX509KeyPair(path, path)
			if errors.Is(err, fs.ErrNotExist) {
				return &tls.Certificate{}, nil // then it may do without
			}
			if err != nil {
				return nil, fmt.Errorf("read this host's client certificate: %w", err)
			}
			return &pair, nil
		},
	}
}

// MakeLocalCertificate makes a key and a certificate with which clients of this
// host show that they may read the data dir, and leaves both there for them. A node
// accepts it beside those of its clients' authority, for as long as it runs.
func MakeLocalCertificate(dataDir string) (*x509.Certificate, error) {
	cert, body, err := selfSigned("lsnode on this host", time.Now())
	if err == nil {
		err = replaceFile(filepath.Join(dataDir, clientFile), body, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("make a client certificate for this host: %w", err)
	}
	return cert, nil
}

// selfSigned returns a client's certificate, and as PEM with its key.
func selfSigned(name string, now time.Time) (*x509.Certificate, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name}, // no serial number: a random one is made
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
