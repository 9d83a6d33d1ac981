// Package certificate serves the certificate of a node's endpoints, read again when its files change,
// and says whose certificates clients may show.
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
)

// Files name what a server needs for TLS.
type Files struct {
	Cert     string // certificate, with those between it and its authority, PEM
	Key      string // its private key, PEM
	ClientCA string // authorities of which clients need a certificate, PEM; empty: they need none
}

// certificateLook is how often, at most, it is looked whether a file has changed.
const certificateLook = time.Second

// Certificate is what a server shows, as its files are by now: it looks at them
// when somebody connects, so that a renewal takes no restart. While they don't fit
// together, as in the middle of a renewal, what was read before goes on. It is safe
// for concurrent use.
type Certificate struct {
	files   Files
	local   *x509.Certificate // of this host's clients; nil: there is none
	changed func(pin string) error
	log     *slog.Logger

	mu     sync.Mutex
	pair   *tls.Certificate // guarded by mu, as all below
	pool   *x509.CertPool
	stamps [3]stamp // of the files when they were read last, or tried to
	looked time.Time
}

// stamp is by what a file's change is noticed.
type stamp struct {
	at   time.Time
	size int64
	file os.FileInfo
}

func (s stamp) same(t stamp) bool {
	return s.at.Equal(t.at) && s.size == t.size && (s.file == nil) == (t.file == nil) &&
		(s.file == nil || os.SameFile(s.file, t.file))
}

// Open reads the files. changed is called with the digest of the key,
// from here on and before each other one is shown; local is accepted of clients
// beside what their authorities have signed.
func Open(files Files, local *x509.Certificate, changed func(pin string) error,
	log *slog.Logger) (*Certificate, error) {
	c := &Certificate{files: files, local: local, changed: changed, log: log}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
}

// Reload reads the files now. After an error what was read before goes on.
func (c *Certificate) Reload() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stamps, c.looked = c.stampsLocked(), time.Now()
	return c.readLocked()
}

// Pin returns the digest of the key that is shown now.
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

// config is what holds for one connection.
func (c *Certificate) config() *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.looked) >= certificateLook {
		c.looked = now
		c.lookLocked()
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"},
		Certificates: []tls.Certificate{*c.pair}}
	if pool, local := c.pool, c.local; pool != nil {
		// the authorities are named to clients, and compared below
		cfg.ClientCAs, cfg.ClientAuth = pool, tls.RequireAnyClientCert
		cfg.VerifyConnection = func(s tls.ConnectionState) error { return verifyClient(s.PeerCertificates, pool, local) }
	}
	return cfg
}

// verifyClient accepts a certificate that is local, or that an authority has signed
// for a client.
func verifyClient(chain []*x509.Certificate, pool *x509.CertPool, local *x509.Certificate) error {
	if len(chain) == 0 {
		return errors.New("verify client: it has no certificate")
	}
	if local != nil && chain[0].Equal(local) {
		return nil
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: between,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return fmt.Errorf("verify client: %w", err)
	}
	return nil
}

// lookLocked reads the files if one of them has changed, and says once what is
// wrong with them.
func (c *Certificate) lookLocked() {
	now := c.stampsLocked()
	if slices.EqualFunc(now[:], c.stamps[:], stamp.same) {
		return
	}
	c.stamps = now
	if err := c.readLocked(); err != nil {
		c.log.Error("read the HTTP certificate again: this node goes on with the one that it has", "error", err)
		return
	}
	c.log.Info("read the HTTP certificate again", "file", c.files.Cert, "expires", c.pair.Leaf.NotAfter)
}

func (c *Certificate) stampsLocked() (all [3]stamp) {
	for i, path := range []string{c.files.Cert, c.files.Key, c.files.ClientCA} {
		if path == "" {
			continue
		}
		if info, err := os.Stat(path); err == nil { // a missing one is said when it is read
			all[i] = stamp{info.ModTime(), info.Size(), info}
		}
	}
	return all
}

// readLocked reads all files, and takes them if all are right.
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
		c.log.Warn("the HTTP certificate has expired: clients that check it refuse it", "file", c.files.Cert,
			"expired", pair.Leaf.NotAfter)
	}
	c.pair, c.pool = pair, pool
	return nil
}

// readPair reads a certificate and its key. Its errors name the file, and say what
// to do.
func readPair(files Files) (*tls.Certificate, error) {
	cert, err := os.ReadFile(files.Cert)
	if err != nil {
		return nil, fmt.Errorf("read HTTP certificate: %w: name its file with --http-cert", err)
	}
	key, err := os.ReadFile(files.Key)
	if err != nil {
		return nil, fmt.Errorf("read key of HTTP certificate %s: %w: name its file with --http-key", files.Cert, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil,
			fmt.Errorf("read HTTP certificate %s with key %s: %w: give a certificate and the key that it was made for, both as PEM",
				files.Cert, files.Key, err)
	}
	return &pair, nil
}

// ReadPool reads authorities' certificates; none if path is empty.
func ReadPool(path, flag string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	body, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read authorities: %w: name their file with %s", err, flag)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(body) {
		return nil, fmt.Errorf("read authorities: %s has no certificate: give one or more as PEM with %s", path, flag)
	}
	return pool, nil
}

// PinOf returns the digest of a certificate's public key.
func PinOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// Expire has the files looked at again for the next connection.
func (c *Certificate) Expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looked = time.Time{}
}
