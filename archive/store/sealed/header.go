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
	// ownStanza is the type of the stanza that tells of the object.
	ownStanza = "github.com/lsnode/lsnode"
	// maxHeader bounds a header: there is room for hundreds of recipients.
	maxHeader = 64 << 10
)

// header is the header of an object, which says who may read it.
type header struct {
	raw     []byte
	fileKey []byte // nil: no private key opens it
	tag     string // as [Keys.tag] has it
}

// before returns how many bytes stand before the first chunk.
func (h *header) before() int64 { return int64(len(h.raw)) + nonceSize }

// derive makes a key for one purpose of that of an object.
func derive(fileKey []byte, purpose string) []byte {
	key, err := hkdf.Key(sha256.New, fileKey, nil, purpose, sha256.Size)
	if err != nil {
		panic(err) // the length is right
	}
	return key
}

func encode(b []byte) string { return base64.RawStdEncoding.EncodeToString(b) }

func nameSum(name string) string {
	sum := sha256.Sum256([]byte(name))
	return encode(sum[:])
}

// ownRecipient stands among the recipients and has the header say what the object is. It
// learns the key with which the content is encrypted.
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

// newHeader makes a new key for an object, which the recipients can read.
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
		return nil, fmt.Errorf("encrypt for recipients: %d are too many", len(k.recipients))
	}
	return &header{raw: b.Bytes()[:b.Len()-nonceSize], fileKey: own.fileKey, tag: own.tag}, nil
}

// readHeader reads the header of an object; nil: it is not encrypted, and nothing of it was
// consumed.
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
			return nil, fmt.Errorf("%w: it ends within its header", store.ErrDamaged)
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return nil, err
		case bytes.HasPrefix(line, []byte("---")):
			return raw, nil
		}
	}
	return nil, fmt.Errorf("%w: its header has no end", store.ErrDamaged)
}

// openHeader opens a header that was read. Errors wrap [store.ErrSealed] if none of the
// private keys does, and [store.ErrDamaged] if it was altered, or is not that of the
// object of this name.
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
			return nil, fmt.Errorf("%w: it has the content of another object", store.ErrDamaged)
		}
		return &header{raw: raw, fileKey: fileKey, tag: words[3]}, nil
	}
	return nil, fmt.Errorf("%w: it was encrypted by another program", store.ErrDamaged)
}

// newNonce returns what makes the key of one payload.
func newNonce() []byte {
	b := make([]byte, nonceSize)
	rand.Read(b) //nolint:errcheck // never fails
	return b
}
