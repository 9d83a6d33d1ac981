package sealed

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/lsnode/lsnode/archive/store"
)

// An object's metadata is encrypted as a whole and stored under one of these two names. The value is a nonce
// followed by the encrypted JSON, in Base64.
//
// Most objects use metaByFolder, which is encrypted with the secret of their directory's manifest file. That
// secret is cached, so Stat need not read the object.
//
// metaByOwn is encrypted with the object's own secret. It is used for manifests, for objects that have no
// manifest, and by Replace.
//
// The timestamp in the metadata is also stored in plaintext, because file system stores use it as the file's
// modification time.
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

// encryptMeta encrypts an object's metadata into a single entry, even if the metadata is empty. Any timestamp
// is also kept in plaintext. The boolean says whether fileKey is shared by the whole directory or is the
// object's own.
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

// openMeta decrypts an object's metadata. The other arguments must be the same as for [encryptMeta].
// Unencrypted metadata is returned unchanged. Encrypted metadata yields nil if fileKey is nil.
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
