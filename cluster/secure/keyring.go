package secure

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
)

// ErrKeyID is wrapped when a peer uses a different cluster token.
var ErrKeyID = errors.New("peer uses a different cluster token")

// Keyring holds the token with which a node authenticates itself and, during a rotation, the other tokens
// that it accepts from peers. It is safe for concurrent use.
type Keyring struct {
	nodeID  string
	current atomic.Pointer[ring]
	notices atomic.Pointer[[]Notice]
}

// ring is an immutable set of tokens. The first element of each slice is the one in use.
type ring struct {
	tokens      []Token
	credentials []*Credentials
}

// NewKeyring returns a keyring that authenticates with the first token and also accepts the others.
func NewKeyring(nodeID string, use Token, accept ...Token) (*Keyring, error) {
	k := &Keyring{nodeID: nodeID}
	k.current.Store(&ring{})
	return k, k.Set(use, accept...)
}

// RingOf returns a keyring that contains only the given credentials. Its Tokens method returns nil.
func RingOf(c *Credentials) *Keyring {
	k := &Keyring{nodeID: c.nodeID}
	k.current.Store(&ring{credentials: []*Credentials{c}})
	return k
}

// Set replaces the tokens for all future handshakes.
func (k *Keyring) Set(use Token, accept ...Token) error {
	old, next := k.current.Load(), &ring{}
	for _, t := range append([]Token{use}, accept...) {
		id := t.KeyID()
		if slices.ContainsFunc(next.credentials, func(c *Credentials) bool { return c.keyID == id }) {
			continue
		}
		var err error
		c := old.find(id)
		if c == nil {
			if c, err = NewCredentials(t, k.nodeID); err != nil {
				return err
			}
		}
		next.tokens, next.credentials = append(next.tokens, t), append(next.credentials, c)
	}
	k.current.Store(next)
	return nil
}

func (r *ring) find(keyID string) *Credentials {
	for _, c := range r.credentials {
		if c.keyID == keyID {
			return c
		}
	}
	return nil
}

// NodeID returns the ID of this node.
func (k *Keyring) NodeID() string { return k.nodeID }

// Tokens returns all tokens, starting with the one in use.
func (k *Keyring) Tokens() []Token { return k.current.Load().tokens }

// KeyID returns the key ID of the token in use.
func (k *Keyring) KeyID() string { return k.current.Load().credentials[0].keyID }

// Accepts reports whether peers may currently authenticate with the token that has keyID.
func (k *Keyring) Accepts(keyID string) bool { return k.current.Load().find(keyID) != nil }

// Credentials returns the TLS credentials for each token, starting with the one in use.
func (k *Keyring) Credentials() []*Credentials { return k.current.Load().credentials }

// ServerConfig returns a new TLS configuration for incoming connections. The protocols function lists the
// supported ALPN protocols. It is called during handshakes and must be safe for concurrent use.
//
// A client must offer a supported protocol, send the key ID of an accepted token in SNI, and present a
// certificate issued with that token. Otherwise it is rejected before it receives any application data. The
// server sends its certificate only to clients that send an accepted key ID; see also [Notice]. Use
// [Explain] to interpret handshake errors.
func (k *Keyring) ServerConfig(protocols func() []string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c := k.current.Load().find(keyIDFromServerName(hello.ServerName))
			if c == nil {
				if config := k.noticeConfig(hello); config != nil {
					return config, nil
				}
				// The client's token is not accepted. Return a configuration without a certificate, so that crypto/tls
				// sends the "unrecognized name" alert and the client learns the reason.
				return &tls.Config{MinVersion: tls.VersionTLS13}, nil
			}
			known := protocols()
			if len(hello.SupportedProtos) == 0 || len(known) == 0 {
				// Reject the client here, because crypto/tls would complete the handshake without negotiating an ALPN
				// protocol.
				return nil, errors.New("accept client: no protocol in common")
			}
			return &tls.Config{
				MinVersion:             tls.VersionTLS13,
				ClientAuth:             tls.RequireAndVerifyClientCert,
				ClientCAs:              c.pool,
				Certificates:           []tls.Certificate{c.certificate},
				NextProtos:             known,
				SessionTicketsDisabled: true,
				// By default, crypto/tls starts with small records so that a receiver can use partial data
				// early. Replication needs whole commits, so that would only add overhead.
				DynamicRecordSizingDisabled: true,
			}, nil
		},
	}
}

// ConnectionKeyID returns the key ID of the token that authenticated a completed handshake.
func ConnectionKeyID(state tls.ConnectionState) string { return keyIDFromServerName(state.ServerName) }

// keyIDFromServerName returns the token's key ID from a TLS server name that serverName built. It returns ""
// for other names.
func keyIDFromServerName(name string) string {
	id, ok := strings.CutSuffix(name, serverSuffix)
	if !ok {
		return ""
	}
	return id
}

// Explain wraps a handshake error with [ErrKeyID] if either side rejected the other's token. It matches
// error text, because crypto/tls has no typed errors for these cases.
func Explain(err error) error {
	if err == nil || errors.Is(err, ErrKeyID) {
		return err
	}
	var op *net.OpError
	switch {
	case errors.As(err, &op) && op.Op == "remote error" && op.Err.Error() == "tls: unrecognized name":
		return fmt.Errorf("%w: it rejected this node's token: %w", ErrKeyID, err)
	case err.Error() == "tls: no certificates configured":
		return fmt.Errorf("%w: %w", ErrKeyID, err)
	}
	return err
}
