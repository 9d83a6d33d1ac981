package certificate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// separateBlocks repairs the concatenation of files that begin with a byte order mark, or that lack their last line break.
// Package pem would skip those blocks silently.
var separateBlocks = strings.NewReplacer("\ufeff", "\n", "----------BEGIN ", "-----\n-----BEGIN ")

// ContainsPEM reports whether a setting holds the text of a certificate or key instead of its path. Messages repeat paths, so
// they would disclose the key.
func ContainsPEM(paths ...string) bool {
	return slices.ContainsFunc(paths, func(path string) bool { return strings.Contains(path, "-----BEGIN ") })
}

// readPair reads a certificate and its key. Its errors name the file and suggest a fix.
func readPair(files Files) (*tls.Certificate, error) {
	protocol := files.protocol()
	flags := "--" + strings.ToLower(protocol)
	cert, err := textfile.ReadUnchecked(files.Cert, maxFileSize)
	if err != nil {
		return nil, fmt.Errorf("read %s certificate: %w; check %s-cert", protocol, err, flags)
	}
	key, err := textfile.ReadUnchecked(files.Key, maxFileSize)
	if err != nil {
		return nil, fmt.Errorf("read key of %s certificate %s: %w; check %s-key", protocol, files.Cert, err, flags)
	}
	pair, err := parsePair(separateBlocks.Replace(cert), separateBlocks.Replace(key), files.Proxy)
	if err != nil {
		return nil, fmt.Errorf("read %s certificate %s with key %s: %w", protocol, files.Cert, files.Key, err)
	}
	return pair, nil
}

// parsePair parses a chain and its key. If wholeChain is set, it rejects a damaged block, which package tls would skip.
// Visitors cannot verify a chain that lacks an intermediate certificate.
func parsePair(chain, key string, wholeChain bool) (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
	switch {
	case err != nil && isEncrypted(key):
		return nil, errors.New(`the key is encrypted with a passphrase; decrypt it with "openssl pkey -in KEY -out NEWKEY", and pass that file`)
	case err != nil && matchesLaterBlock(chain, key):
		return nil, errors.New("the key's certificate is not the first in the file; move it to the top, before its issuers")
	case err != nil:
		return nil, fmt.Errorf("%w; provide a certificate and its matching key, both in PEM format", err)
	case wholeChain && len(pair.Certificate) < strings.Count("\n"+chain, "\n-----BEGIN CERTIFICATE-----"):
		return nil, errors.New("a certificate of the chain is truncated or damaged; copy the file again")
	}
	return &pair, nil
}

// isEncrypted reports whether a PEM file has an encrypted key, in the form of PKCS #8 or in OpenSSL's traditional one.
func isEncrypted(key string) bool {
	return strings.Contains(key, "-----BEGIN ENCRYPTED PRIVATE KEY-----") || strings.Contains(key, "Proc-Type: 4,ENCRYPTED")
}

// Inspect reads a certificate and its key. It returns why they are unusable, or why visitors may be unable to verify them.
func Inspect(files Files) error {
	pair, err := readPair(files)
	if err != nil {
		return err
	}
	return checkIntermediate(files, pair)
}

// checkIntermediate returns an error if the proxy's certificate comes without its issuer, and this host does not trust that
// issuer directly. The error is only a warning, because a CDN or the clients of a private authority may trust it.
func checkIntermediate(files Files, pair *tls.Certificate) error {
	leaf := pair.Leaf
	isSelfSigned := bytes.Equal(leaf.RawIssuer, leaf.RawSubject)
	if !files.Proxy || len(pair.Certificate) > 1 || isSelfSigned {
		return nil
	}
	_, err := leaf.Verify(x509.VerifyOptions{CurrentTime: leaf.NotBefore})
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); !unknown {
		return nil
	}
	return fmt.Errorf("%s has no intermediate certificate, so clients reject it unless they know its issuer %q; "+
		"append the authority's chain, or pass its fullchain.pem to --https-cert", files.Cert, leaf.Issuer)
}

// matchesLaterBlock reports whether the key belongs to a certificate that follows the chain's first block.
func matchesLaterBlock(chain, key string) bool {
	for block, rest := pem.Decode([]byte(chain)); block != nil; block, rest = pem.Decode(rest) {
		if _, err := tls.X509KeyPair(rest, []byte(key)); err == nil {
			return true
		}
	}
	return false
}
