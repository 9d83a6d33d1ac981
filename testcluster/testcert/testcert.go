// Package testcert creates self-signed server certificates for tests and benchmarks.
package testcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"time"
)

// New returns a certificate for the given host names and IP addresses. It is also valid at the start of virtual time.
func New(hosts ...string) *tls.Certificate {
	template := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(1, 0, 0)}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: must(x509.ParseCertificate(der))}
}

// Reissue returns a certificate with the same names and key, from an unknown issuer. Its chain lacks that issuer.
func Reissue(c *tls.Certificate, issuer string) *tls.Certificate {
	parent := &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}
	der := must(x509.CreateCertificate(rand.Reader, c.Leaf, parent, c.Leaf.PublicKey, New().PrivateKey))
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: c.PrivateKey, Leaf: must(x509.ParseCertificate(der))}
}

// Trusting returns a client's configuration that accepts only the given certificates.
func Trusting(certificates ...*tls.Certificate) *tls.Config {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c.Leaf)
	}
	return &tls.Config{RootCAs: pool}
}

// Write stores a certificate and its key as PEM files.
func Write(c *tls.Certificate, certFile, keyFile string) error {
	key := must(x509.MarshalPKCS8PrivateKey(c.PrivateKey))
	return errors.Join(
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw}), 0o644),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
}

// must panics on an error, which only an invalid host name can cause.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
