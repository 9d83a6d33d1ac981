package archivevoter

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
)

// KeySize is the length in bytes of the encryption keys that [Seal] and [Open] take.
const KeySize = 32

// NewKey returns a random encryption key for a voter.
func NewKey() []byte {
	key := make([]byte, KeySize)
	rand.Read(key) // never returns an error
	return key
}

func newAEAD(key []byte) (cipher.AEAD, error) {
	if len(key) != KeySize {
		return nil, fmt.Errorf("key of %d bytes: want %d", len(key), KeySize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal compresses and encrypts the plaintext. The result can be decrypted only with the same key and associated
// data.
func Seal(key, associatedData, plain []byte) ([]byte, error) {
	aead, err := newAEAD(key)
	if err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestSpeed)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	return aead.Seal(nil, nil, packed.Bytes(), associatedData), nil
}

// Open is the inverse of [Seal]. It fails if the plaintext exceeds limit bytes.
func Open(key, associatedData, sealed []byte, limit int64) ([]byte, error) {
	aead, err := newAEAD(key)
	if err != nil {
		return nil, fmt.Errorf("unseal: %w", err)
	}
	packed, err := aead.Open(nil, nil, sealed, associatedData)
	if err != nil {
		return nil, fmt.Errorf("unseal: %w", err)
	}
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), limit+1))
	if err != nil {
		return nil, fmt.Errorf("unseal: %w", err)
	}
	if int64(len(plain)) > limit {
		return nil, fmt.Errorf("unseal: more than %d bytes", limit)
	}
	return plain, nil
}
