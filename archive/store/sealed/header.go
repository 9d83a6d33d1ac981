package sealed

import (
	"bufio"
	"bytes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// intro is the first line of an age file.
	intro = "age-encryption.org/v1\n"
	// ownStanza is the type name of the entry (stanza) that lsnode adds to each age header. The entry holds a
	// hash of the object's name and a fingerprint of the recipients.
	ownStanza = "github.com/lsnode/lsnode"
	// maxHeader is the maximum size of an age header in bytes, enough for hundreds of X25519 recipients.
	maxHeader = 64 << 10
)

// header is the age header of an object. It holds the object's random symmetric key (the file key),
// encrypted once for each recipient.
type header struct {
	raw     []byte
	fileKey []byte // nil if the header has not been decrypted, as when no private key fits
	tag     string // Fingerprint of the recipients that the object was encrypted for; see [Keys.tag].
}

// chunkOffset returns the offset of an object's first encrypted chunk, which follows the age header and the
// nonce.
func (h *header) chunkOffset() int64 { return int64(len(h.raw)) + nonceSize }

// derive derives a key for the given purpose from fileKey, the random symmetric key that age generates for each
// object.
func derive(fileKey []byte, purpose string) []byte {
	key, err := hkdf.Key(sha256.New, fileKey, nil, purpose, sha256.Size)
	if err != nil {
		panic(err) // hkdf.Key fails only for an invalid key length, and the length is constant.
	}
	return key
}

func encode(b []byte) string { return base64.RawStdEncoding.EncodeToString(b) }

func nameSum(name string) string {
	sum := sha256.Sum256([]byte(name))
	return encode(sum[:])
}

// ownRecipient implements [age.Recipient], but encrypts nothing. It serves two other purposes:
//   - It captures the symmetric key that age generates, which this package needs to encrypt the content itself.
//   - It adds two values to the header. A hash of the object's name ties the header to that name. A fingerprint
//     of the real recipients reveals a later change of keys.
type ownRecipient struct {
	keys    *Keys
	name    string
	fileKey []byte
	tag     string
}

// Wrap implements [age.Recipient].
func (r *ownRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	r.fileKey, r.tag = bytes.Clone(fileKey), r.keys.tag(fileKey)
	return []*age.Stanza{{Type: ownStanza, Args: []string{nameSum(r.name), r.tag}}}, nil
}

// WrapWithLabels implements [age.RecipientWithLabels].
func (r *ownRecipient) WrapWithLabels(fileKey []byte) ([]*age.Stanza, []string, error) {
	s, err := r.Wrap(fileKey)
	return s, r.keys.labels, err
}

// newHeader generates a symmetric file key for the named object and returns an age header that holds this
// key, encrypted for each recipient.
func newHeader(k *Keys, name string) (*header, error) {
	if len(k.recipients) == 0 {
		return nil, fmt.Errorf("encrypt %s: no recipients were given", name)
	}
	own := &ownRecipient{keys: k, name: name}
	var b bytes.Buffer
	if _, err := age.Encrypt(&b, append([]age.Recipient{own}, k.recipients...)...); err != nil {
		return nil, fmt.Errorf("encrypt for recipients: %w", err)
	}
	if b.Len() > maxHeader {
		return nil, fmt.Errorf("encrypt: too many recipients (%d)", len(k.recipients))
	}
	return &header{raw: b.Bytes()[:b.Len()-nonceSize], fileKey: own.fileKey, tag: own.tag}, nil
}

// readHeader reads an object's age header. If the object is not encrypted, it returns nil and consumes
// nothing.
func readHeader(r *bufio.Reader) ([]byte, error) {
	start, err := r.Peek(len(intro))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if string(start) != intro {
		return nil, nil
	}
	var raw []byte
	for len(raw) <= maxHeader {
		line, err := r.ReadSlice('\n')
		raw = append(raw, line...)
		switch {
		case errors.Is(err, io.EOF):
			return nil, fmt.Errorf("%w: truncated header", store.ErrDamaged)
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		case bytes.HasPrefix(line, []byte("---")):
			return raw, nil
		}
	}
	return nil, fmt.Errorf("%w: unterminated header", store.ErrDamaged)
}

// openHeader decrypts an age header. The error wraps [store.ErrSealed] if none of the identities (private keys)
// fits. It wraps [store.ErrDamaged] if the header is malformed, fails authentication, or does not belong to the
// named object.
func openHeader(raw []byte, name string, identities []age.Identity) (*header, error) {
	if len(identities) == 0 {
		return nil, store.ErrSealed
	}
	fileKey, err := age.DecryptHeader(raw, identities...)
	if _, none := errors.AsType[*age.NoIdentityMatchError](err); none {
		return nil, store.ErrSealed
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrDamaged, err)
	}
	for line := range strings.Lines(string(raw)) {
		words := strings.Fields(line)
		if len(words) != 4 || words[0] != "->" || words[1] != ownStanza {
			continue
		}
		if words[2] != nameSum(name) {
			return nil, fmt.Errorf("%w: the content belongs to another object", store.ErrDamaged)
		}
		return &header{raw: raw, fileKey: fileKey, tag: words[3]}, nil
	}
	return nil, fmt.Errorf("%w: it was encrypted by another program", store.ErrDamaged)
}

// newNonce returns a random nonce. Age uses it to derive the key that encrypts an object's content.
func newNonce() []byte {
	b := make([]byte, nonceSize)
	rand.Read(b) // never fails
	return b
}
