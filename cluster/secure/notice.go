package secure

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/network"
)

// noticeProtocol is the ALPN with which a client asks for a [Notice].
const noticeProtocol = "lsnode-notice/1"

// A Notice is an authenticated public message to the holders of a token that this node no longer accepts. It is a
// server certificate that was issued with that token and contains the message, so the node need not retain the
// token. The node presents the certificate and then aborts the handshake: the token never authenticates a client
// again. The certificate names no node, so its key cannot be used to impersonate one.
type Notice struct {
	KeyID       string `json:"keyID"`
	Certificate []byte `json:"certificate"`
	Key         []byte `json:"key"` // the seed of the certificate's private key
}

// NewNotice returns a notice with the given text for the holders of t.
func NewNotice(t Token, text string) (Notice, error) {
	ca, err := newCA(t.caKey(), t.KeyID())
	if err != nil {
		return Notice{}, err
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return Notice{}, fmt.Errorf("create notice: %w", err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:   pkix.Name{CommonName: noticeProtocol, OrganizationalUnit: []string{text}},
		DNSNames:  []string{serverName(t.KeyID())},
		NotBefore: validFrom, NotAfter: validTo,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, ca, public, t.caKey())
	if err != nil {
		return Notice{}, fmt.Errorf("create notice: %w", err)
	}
	return Notice{KeyID: t.KeyID(), Certificate: der, Key: private.Seed()}, nil
}

// SetNotices sets the notices that this node presents to clients that ask for one.
func (k *Keyring) SetNotices(notices []Notice) { k.notices.Store(&notices) }

// noticeConfig returns the TLS configuration for a client that asks for a notice, or nil if there is none for its
// token.
func (k *Keyring) noticeConfig(hello *tls.ClientHelloInfo) *tls.Config {
	notices := k.notices.Load()
	if notices == nil || !slices.Equal(hello.SupportedProtos, []string{noticeProtocol}) {
		return nil
	}
	for _, n := range *notices {
		if n.KeyID == keyIDFromServerName(hello.ServerName) && len(n.Key) == ed25519.SeedSize {
			return &tls.Config{
				MinVersion:             tls.VersionTLS13,
				Certificates:           []tls.Certificate{{Certificate: [][]byte{n.Certificate}, PrivateKey: ed25519.NewKeyFromSeed(n.Key)}},
				NextProtos:             []string{noticeProtocol},
				SessionTicketsDisabled: true,
				VerifyConnection:       func(tls.ConnectionState) error { return ErrKeyID },
			}
		}
	}
	return nil
}

// ReadNotice returns the text of the notice that the node at hostport has for the holders of t.
func ReadNotice(ctx context.Context, hostport string, t Token) (string, error) {
	ca, err := newCA(t.caKey(), t.KeyID())
	if err != nil {
		return "", err
	}
	var text string
	config := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: serverName(t.KeyID()), RootCAs: x509.NewCertPool(),
		NextProtos: []string{noticeProtocol}}
	config.RootCAs.AddCert(ca)
	// The callback runs after the certificate has been verified. Its error ends the handshake.
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if s := state.PeerCertificates[0].Subject; s.CommonName == noticeProtocol && len(s.OrganizationalUnit) == 1 {
			text = s.OrganizationalUnit[0]
		}
		return errors.New("the certificate contains no notice")
	}
	if _, err := network.DialTLS(ctx, config, hostport); text == "" {
		return "", fmt.Errorf("read notice at %s: %w", hostport, err)
	}
	return text, nil
}
