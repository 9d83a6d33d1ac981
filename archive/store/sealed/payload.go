package sealed

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"
)

// An age payload is a sequence of chunks, each with an authentication tag. Only the last chunk may be
// shorter than chunkSize. See https://c2sp.org/age.
const (
	chunkSize   = 64 << 10
	sealedChunk = chunkSize + chacha20poly1305.Overhead
	nonceSize   = 16 // size of the payload nonce, which precedes the first chunk
)

// payload encrypts and decrypts the chunks of one object.
type payload struct{ aead cipher.AEAD }

func newPayload(fileKey, nonce []byte) (payload, error) {
	key, err := hkdf.Key(sha256.New, fileKey, nonce, "payload", chacha20poly1305.KeySize)
	if err != nil {
		return payload{}, fmt.Errorf("derive key: %w", err)
	}
	aead, err := chacha20poly1305.New(key)
	if err != nil {
		return payload{}, fmt.Errorf("derive key: %w", err)
	}
	return payload{aead}, nil
}

// chunkNonce returns the nonce for chunk i. It encodes the chunk's index and a last-chunk flag, so that
// reordering or truncation fails authentication.
func chunkNonce(i int64, last bool) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSize)
	binary.BigEndian.PutUint64(nonce[3:], uint64(i))
	if last {
		nonce[11] = 1
	}
	return nonce
}

// seal encrypts chunk i in place. The slice b must have spare capacity for the authentication tag.
func (p payload) seal(b []byte, i int64, last bool) []byte {
	return p.aead.Seal(b[:0], chunkNonce(i, last), b, nil)
}

// open decrypts chunk i in place.
func (p payload) open(b []byte, i int64, last bool) ([]byte, error) {
	return p.aead.Open(b[:0], chunkNonce(i, last), b, nil)
}

// chunksOf returns the number of chunks for a plaintext of the given size. An empty plaintext has one
// chunk.
func chunksOf(plain int64) int64 { return max(1, (plain+chunkSize-1)/chunkSize) }

// sealedSize returns the total size of the encrypted chunks for a plaintext of the given size.
func sealedSize(plain int64) int64 {
	return plain + chunksOf(plain)*chacha20poly1305.Overhead
}

// plainSize returns the plaintext size, given the total size of an object's encrypted chunks. It returns false
// if no plaintext encrypts to that size.
func plainSize(sealed int64) (int64, bool) {
	chunks := (sealed + sealedChunk - 1) / sealedChunk
	plain := sealed - chunks*chacha20poly1305.Overhead
	if plain < 0 || sealedSize(plain) != sealed {
		return 0, false
	}
	return plain, true
}
