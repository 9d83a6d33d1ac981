package secure

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base32"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
)

// ErrToken is wrapped when a token is malformed or empty.
var ErrToken = errors.New("not a cluster token")

const (
	tokenPrefix = "lsn1-"
	secretSize  = 32
)

var tokenEncoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// Token is a cluster's secret. Compare tokens with [Token.Equal]. The zero value means no token. Printing,
// logging or marshaling a Token shows only its key ID.
type Token struct {
	// secret is a function so that fmt cannot print the bytes. When a Token is an unexported field of another
	// struct, fmt ignores Token's formatting methods. It could then print the contents of a plain array or
	// pointer.
	secret func() [secretSize]byte
}

// NewToken returns a random token.
func NewToken() Token {
	var secret [secretSize]byte
	rand.Read(secret[:]) // never returns an error
	return newToken(secret)
}

func newToken(secret [secretSize]byte) Token {
	return Token{secret: func() [secretSize]byte { return secret }}
}

// ParseToken is the inverse of [Token.Reveal]. White space around the text is
// ignored and letters may be of either case. The error never contains the text.
func ParseToken(s string) (Token, error) {
	s = strings.ToLower(strings.TrimSpace(s))
	text, ok := strings.CutPrefix(s, tokenPrefix)
	if !ok {
		return Token{}, fmt.Errorf("parse token: %w: it must begin with %q", ErrToken, tokenPrefix)
	}
	want := tokenEncoding.EncodedLen(secretSize)
	if len(text) != want {
		return Token{}, fmt.Errorf("parse token: %w: %d characters after %q, expected %d", ErrToken, len(text), tokenPrefix, want)
	}
	secret, err := tokenEncoding.DecodeString(strings.ToUpper(text))
	if err != nil || len(secret) != secretSize {
		return Token{}, fmt.Errorf("parse token: %w: it contains invalid characters", ErrToken)
	}
	t := newToken([secretSize]byte(secret))
	// The last character has unused bits. Reject non-canonical encodings so that each token has only one text.
	if t.Reveal() != s {
		return Token{}, fmt.Errorf("parse token: %w: it contains invalid characters", ErrToken)
	}
	return t, nil
}

// Reveal returns the secret as text. Keep the result out of logs and errors.
func (t Token) Reveal() string {
	return tokenPrefix + strings.ToLower(tokenEncoding.EncodeToString(t.bytes()))
}

// IsZero reports whether t is the zero Token.
func (t Token) IsZero() bool { return t.secret == nil }

// Equal reports whether t and u are the same token, comparing the secrets in constant time.
func (t Token) Equal(u Token) bool {
	return t.IsZero() == u.IsZero() && subtle.ConstantTimeCompare(t.bytes(), u.bytes()) == 1
}

// bytes returns the secret. For the zero Token it returns all zeros, which NewToken will not generate in
// practice.
func (t Token) bytes() []byte {
	if t.secret == nil {
		return make([]byte, secretSize)
	}
	secret := t.secret()
	return secret[:]
}

// String returns the key ID in the form "token(KEYID)", never the secret.
func (t Token) String() string {
	if t.IsZero() {
		return "token(none)"
	}
	return "token(" + t.KeyID() + ")"
}

// GoString returns the key ID, so that %#v does not show the secret.
func (t Token) GoString() string { return t.String() }

// Format prints the key ID for every verb, so that none shows the secret.
func (t Token) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, t.String()) }

// LogValue returns the key ID, so that logs do not show the secret.
func (t Token) LogValue() slog.Value { return slog.StringValue(t.String()) }

// MarshalText returns [Token.String], so that marshaling a token by accident does not leak it. The result
// cannot be parsed back.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }
