package sealed

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/lsnode/lsnode/archive/store"
)

// An object's metadata is encrypted as a whole and stored as one key-value pair. These constants are the
// possible names of that pair. Its value is a nonce followed by the encrypted JSON, in Base64.
//
// Every encrypted object has its own symmetric key. The name says which key was used:
//   - metaByFolder: the key of the manifest, the epoch.json file in the object's directory. This is the usual
//     case. That key is cached, so Stat need not read the object.
//   - metaByOwn: the object's own key. This applies to manifests, to objects without a manifest, and to objects
//     written by [Store.Replace].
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

// encryptMeta encrypts all of meta with fileKey, even if meta is empty. It returns a map with the ciphertext as
// one value. The [store.MetaTime] entry, if present, is also copied in plaintext.
//
// The boolean argument says whose symmetric key fileKey is: true for the epoch.json file in the object's
// directory, false for the object itself.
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
	rand.Read(nonce) // never fails
	sealed := store.Meta{metaKey(folder): encode(aead.Seal(nonce, nonce, text, []byte(name)))}
	if at, ok := meta[store.MetaTime]; ok {
		sealed[store.MetaTime] = at
	}
	return sealed, store.CheckMeta(sealed)
}

// openMeta reverses [encryptMeta], given the same name, fileKey and folder. Unencrypted metadata is returned
// unchanged. If the metadata is encrypted but fileKey is nil, openMeta returns no metadata and no error.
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
