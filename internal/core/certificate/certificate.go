// Package certificate provides the TLS configuration for a node's HTTP API, and the operator's own certificate for the
// proxy. It reloads a server certificate when its files change, and verifies client certificates.
package certificate

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// Files names the PEM files that a server needs for TLS.
type Files struct {
	Cert     string // server certificate, followed by any intermediates
	Key      string // private key
	ClientCA string // CAs that sign client certificates; if empty, clients need no certificate
	Proxy    bool   // the files are those of --https-cert and --https-key, not of the HTTP API
}

// protocol returns the word with which messages distinguish the certificates.
func (f Files) protocol() string {
	if f.Proxy {
		return "HTTPS"
	}
	return "HTTP"
}

// maxFileSize limits each PEM file. A system's bundle of all public authorities has about a twentieth of that.
const maxFileSize = 4 << 20

// checkInterval is the minimum time between automatic checks for changed certificate files.
const checkInterval = time.Second

// Certificate is a server certificate that reloads itself, so renewal needs no restart. It checks its files for
// changes when a client connects, at most once per second. While the files are invalid or do not match, as in
// the middle of a renewal, the previous certificate stays in use. It is safe for concurrent use.
type Certificate struct {
	files   Files
	local   *x509.Certificate // certificate that clients on this host may present instead of a CA-signed one; may be nil
	changed func(pin string) error
	log     *slog.Logger

	mu        sync.Mutex
	pair      *tls.Certificate // guarded by mu, like the fields below
	pool      *x509.CertPool
	stamps    [3]stamp // metadata of the certificate, key and CA files at the last attempt to read them
	err       error    // why that attempt has failed, or nil
	lastCheck time.Time
}

// stamp is the metadata used to detect that a file has changed.
type stamp struct {
	modTime time.Time
	size    int64
	file    os.FileInfo
}

func (s stamp) same(t stamp) bool {
	return s.modTime.Equal(t.modTime) && s.size == t.size && (s.file == nil) == (t.file == nil) &&
		(s.file == nil || os.SameFile(s.file, t.file))
}

// Open loads a server certificate from its files.
//
// On each load, the optional callback receives the digest of the certificate's public key, to publish for clients that
// pin it. If the callback fails, the new certificate is not served.
//
// The second argument is an optional client certificate for clients on this host. The server accepts it without
// a CA's signature.
func Open(files Files, local *x509.Certificate, changed func(pin string) error,
	log *slog.Logger) (*Certificate, error) {
	if changed == nil {
		changed = func(string) error { return nil }
	}
	c := &Certificate{files: files, local: local, changed: changed, log: log}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
}

// Reload reads the files immediately. After an error the previous certificate stays in use.
func (c *Certificate) Reload() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stamps, c.lastCheck = c.stampsLocked(), time.Now()
	c.err = c.readLocked()
	return c.err
}

// Err returns why the files cannot be loaded, or nil. It first reloads any changed files if a check is due.
func (c *Certificate) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reloadIfChangedLocked()
	return c.err
}

// Pin returns the digest of the current certificate's public key.
func (c *Certificate) Pin() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return PinOf(c.pair.Leaf)
}

// TLS returns a server's configuration: TLS 1.2 or newer, HTTP/2 or 1.1.
func (c *Certificate) TLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.config(), nil },
	}
}

// Current returns the certificate in use, after reloading any changed files if a check is due.
func (c *Certificate) Current() *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reloadIfChangedLocked()
	return c.pair
}

// config returns the TLS configuration for a new connection, after reloading any changed files if a check
// is due.
func (c *Certificate) config() *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reloadIfChangedLocked()
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		Certificates: []tls.Certificate{*c.pair}}
	if pool, local := c.pool, c.local; pool != nil {
		// ClientCAs only tells clients which CAs are accepted. VerifyConnection does the verification, so that
		// it can also accept the certificate of local clients, which no CA has signed.
		cfg.ClientCAs, cfg.ClientAuth = pool, tls.RequireAnyClientCert
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return verifyClient(s.PeerCertificates, pool, local) }
	}
	return cfg
}

// verifyClient checks a client's certificate chain. It accepts a certificate that equals the local argument, or
// one that permits client authentication and chains to a CA in pool.
func verifyClient(chain []*x509.Certificate, pool *x509.CertPool, local *x509.Certificate) error {
	if len(chain) == 0 {
		return errors.New("verify client: no certificate was presented")
	}
	if local != nil && chain[0].Equal(local) {
		return nil
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: intermediates,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return fmt.Errorf("verify client: %w", err)
	}
	return nil
}

// reloadIfChangedLocked reloads the files if a check is due and any has changed. It logs a failure once, but retries at
// each check, because a corrected owner or mode changes no stamp.
func (c *Certificate) reloadIfChangedLocked() {
	if time.Since(c.lastCheck) < checkInterval {
		return
	}
	c.lastCheck = time.Now()
	now := c.stampsLocked()
	changed := !slices.EqualFunc(now[:], c.stamps[:], stamp.same)
	if !changed && c.err == nil {
		return
	}
	err := c.readLocked()
	c.stamps, c.err = now, err
	switch {
	case err == nil:
		c.log.Info("reloaded the "+c.files.protocol()+" certificate", "file", c.files.Cert, "expires", c.pair.Leaf.NotAfter)
	case changed:
		c.log.Error("cannot reload the "+c.files.protocol()+" certificate; keeping the current one", "error", err)
	}
}

func (c *Certificate) stampsLocked() (all [3]stamp) {
	for i, path := range []string{c.files.Cert, c.files.Key, c.files.ClientCA} {
		if path == "" {
			continue
		}
		if info, err := os.Stat(path); err == nil { // ignore a missing file here; readLocked returns the error
			all[i] = stamp{info.ModTime(), info.Size(), info}
		}
	}
	return all
}

// readLocked reads the certificate, key and CA files. If they are valid and the c.changed callback succeeds, it
// starts using them.
func (c *Certificate) readLocked() error {
	pair, err := readPair(c.files)
	if err != nil {
		return err
	}
	pool, err := ReadPool(c.files.ClientCA, "--http-client-ca")
	if err != nil {
		return err
	}
	if err := c.changed(PinOf(pair.Leaf)); err != nil {
		return err
	}
	if time.Now().After(pair.Leaf.NotAfter) {
		c.log.Warn("the "+c.files.protocol()+" certificate has expired; clients that verify it will reject it", "file", c.files.Cert,
			"expired", pair.Leaf.NotAfter)
	}
	if err := checkIntermediate(c.files, pair); err != nil {
		c.log.Warn("the chain of the HTTPS certificate may be incomplete", "error", err)
	}
	c.pair, c.pool = pair, pool
	return nil
}

// ReadPool reads CA certificates from a PEM file. It returns nil if path is empty. The flag argument is the
// command-line flag to mention in errors.
func ReadPool(path, flag string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	body, err := textfile.ReadUnchecked(path, maxFileSize)
	if err != nil {
		return nil, fmt.Errorf("read CA certificates: %w; check %s", err, flag)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(body)) {
		return nil, fmt.Errorf("read CA certificates: %s has no certificate; pass a PEM file with at least one to %s", path, flag)
	}
	return pool, nil
}

// PinOf returns the digest of a certificate's public key.
func PinOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// Expire makes the next connection check the files for changes, regardless of when they were last checked.
func (c *Certificate) Expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastCheck = time.Time{}
}
