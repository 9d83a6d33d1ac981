package stream

import (
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
)

// ErrSealed means that a message could not be decrypted and authenticated. It was not encrypted, was
// modified, or was encrypted with another key or for another cluster, database or position.
var ErrSealed = errors.New("message cannot be decrypted")

// Key is a secret for encrypting messages on an external NATS server. ID identifies the key during
// rotation, and is sent in the clear.
type Key struct {
	ID     uint32
	Secret [32]byte
}

// Sealer encrypts, authenticates and decrypts the messages that one cluster sends through an external NATS
// server. It is safe for concurrent use.
type Sealer struct {
	cluster string
	keys    atomic.Pointer[sealKeys]
}

// sealKeys is an immutable set of keys.
type sealKeys struct {
	newest uint32 // ID of the key used for encrypting
	all    map[uint32]cipher.AEAD
}

// NewSealer returns a Sealer that encrypts with the first key and decrypts with any of the keys.
func NewSealer(cluster string, keys ...Key) (*Sealer, error) {
	if !validCluster(cluster) {
		return nil, fmt.Errorf("create sealer: cluster ID %q may contain only letters, digits, - and _", cluster)
	}
	s := &Sealer{cluster: cluster}
	if err := s.SetKeys(keys...); err != nil {
		return nil, fmt.Errorf("create sealer: %w", err)
	}
	return s, nil
}

// SetKeys replaces the keys. The first is used for encrypting, and all are accepted for decrypting.
func (s *Sealer) SetKeys(keys ...Key) error {
	if len(keys) == 0 {
		return errors.New("no key")
	}
	next := &sealKeys{newest: keys[0].ID, all: make(map[uint32]cipher.AEAD, len(keys))}
	for _, k := range keys {
		aead, err := chacha20poly1305.NewX(k.Secret[:])
		if err != nil {
			return err
		}
		next.all[k.ID] = aead
	}
	s.keys.Store(next)
	return nil
}

// sealedHead is the length of the fields that precede the nonce in an encrypted message. The layout, with sizes
// in bytes, is:
//
//	version (1) | kind (1) | key ID (4) | position (24) | nonce (24) | ciphertext
//
// The kind is always sealedKind, which marks the message as encrypted. The position is the one at which the
// enclosed transaction ends.
//
// The cipher also authenticates a fixed label, the fields before the nonce, and the length-prefixed cluster ID
// and database name.
const sealedHead = 2 + 4 + 24

// sealOverhead is the number of bytes that the message header and encryption add to an encoded transaction.
const sealOverhead = sealedHead + chacha20poly1305.NonceSizeX + 2 + chacha20poly1305.Overhead

// MaxMessage is the maximum size in bytes of a message sent to an external NATS server.
const MaxMessage = MaxRecord + sealOverhead

// seal encrypts and authenticates a plain message, and appends the result to b.
func (s *Sealer) seal(b []byte, db string, post walstream.Position, plain []byte) []byte {
	keys := s.keys.Load()
	aead := keys.all[keys.newest]
	start := len(b)
	b = append(b, messageVersion, byte(sealedKind))
	b = binary.BigEndian.AppendUint32(b, keys.newest)
	b = walstream.AppendPosition(b, post)
	aad := s.associated(b[start:], db)
	nonce := make([]byte, aead.NonceSize())
	_, _ = rand.Read(nonce) // crypto/rand.Read never returns an error
	return aead.Seal(append(b, nonce...), nonce, plain, aad)
}

// open decrypts, authenticates and decodes the message b. db is the database named by the NATS subject on
// which b arrived.
func (s *Sealer) open(b []byte, db string) (*Message, error) {
	if len(b) < sealedHead+chacha20poly1305.NonceSizeX || len(b) > wire.MaxMessage {
		return nil, fmt.Errorf("open message of %d bytes: %w", len(b), walstream.ErrCorrupt)
	}
	if b[0] != messageVersion {
		return nil, fmt.Errorf("open message: %w: %d (supported up to %d); upgrade this node", walstream.ErrVersion, b[0],
			messageVersion)
	}
	if MessageKind(b[1]) != sealedKind {
		return nil, fmt.Errorf("open message: %w: it is not sealed", ErrSealed)
	}
	r := &wire.Reader{B: b[2:]}
	id, post := r.U32(), r.Position()
	nonce := r.Next(chacha20poly1305.NonceSizeX)
	aead, ok := s.keys.Load().all[id]
	if !ok {
		return nil, fmt.Errorf("open message: %w: unknown key %08x", ErrSealed, id)
	}
	plain, err := aead.Open(nil, nonce, r.B, s.associated(b[:sealedHead], db))
	if err != nil {
		return nil, fmt.Errorf("open message: %w", ErrSealed)
	}
	m, err := decodeMessage(plain, db)
	if err != nil {
		return nil, fmt.Errorf("open message: %w", err)
	}
	if m.Header.Post != post || m.Header.Database != db {
		return nil, fmt.Errorf("open message: %w: the encrypted database name or position does not match the envelope", ErrSealed)
	}
	return m, nil
}

func (s *Sealer) associated(head []byte, db string) []byte {
	b := append([]byte("lsnode live message"), head...)
	return wire.AppendName(wire.AppendName(b, s.cluster), db)
}
