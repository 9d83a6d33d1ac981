package sealed

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/lsnode/lsnode/archive/store"
)

// These are the metadata keys under which an object's encrypted metadata is stored, as one Base64 value: a
// nonce followed by the encrypted JSON.
//
// With metaByFolder, the encryption key is derived from the age file key of the epoch directory's manifest,
// so Stat need not fetch the object's own header. With metaByOwn, it is derived from the object's own file
// key. That applies to manifests, to objects outside epoch directories, and to objects written by Replace.
//
// The timestamp is also stored in plaintext, because directory stores use it as the file's modification
// time.
const (
	metaByFolder = "lsnode-sealed"
	metaByOwn    = "lsnode-sealed-own"
)

func metaKey(folder bool) string {
	if folder {
		return metaByFolder
	}
	return metaByOwn
}

// sealMeta encrypts the metadata of an object. It returns nil if meta is empty.
func sealMeta(meta store.Meta, name string, fileKey []byte, folder bool) (store.Meta, error) {
	if len(meta) == 0 {
		return nil, nil
	}
	return encryptMeta(meta, name, fileKey, folder)
}

// encryptMeta is like sealMeta, but returns an encrypted value even if meta is empty.
func encryptMeta(meta store.Meta, name string, fileKey []byte, folder bool) (store.Meta, error) {
	text, err := json.Marshal(meta)
	if err != nil {
		return nil, fmt.Errorf("encode metadata: %w", err)
	}
	aead, err := chacha20poly1305.NewX(derive(fileKey, "lsnode metadata"))
	if err != nil {
		return nil, fmt.Errorf("encrypt metadata: %w", err)
	}
	nonce := make([]byte, aead.NonceSize(), aead.NonceSize()+len(text)+aead.Overhead())
	rand.Read(nonce) //nolint:errcheck // never fails
	sealed := store.Meta{metaKey(folder): encode(aead.Seal(nonce, nonce, text, []byte(name)))}
	if at, ok := meta[store.MetaTime]; ok {
		sealed[store.MetaTime] = at
	}
	return sealed, store.CheckMeta(sealed)
}

// openMeta decrypts the output of [sealMeta]. If meta has no encrypted value, it is returned unchanged. If it
// has one but fileKey is nil, the result is nil.
func openMeta(meta store.Meta, name string, fileKey []byte, folder bool) (store.Meta, error) {
	value, ok := meta[metaKey(folder)]
	if !ok {
		return meta, nil
	}
	if fileKey == nil {
		return nil, nil
	}
	fail := func(err error) (store.Meta, error) {
		return nil, fmt.Errorf("decrypt metadata: %w: %w", store.ErrDamaged, err)
	}
	sealed, err := base64.RawStdEncoding.DecodeString(value)
	if err != nil {
		return fail(err)
	}
	aead, err := chacha20poly1305.NewX(derive(fileKey, "lsnode metadata"))
	if err != nil {
		return fail(err)
	}
	if len(sealed) < aead.NonceSize() {
		return fail(fmt.Errorf("%d bytes", len(sealed)))
	}
	text, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], []byte(name))
	if err != nil {
		return fail(err)
	}
	var plain store.Meta
	if err := json.Unmarshal(text, &plain); err != nil {
		return fail(err)
	}
	return plain, nil
}
