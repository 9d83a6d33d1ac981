package sealed

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"
	"filippo.io/age/agessh"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// EnsureKey generates a private key and writes it durably to path, readable only by its owner. If the file
// already exists, it is left unchanged. EnsureKey returns the public keys (recipients) for the private keys in
// the file, and whether it created the file. It fails if the existing file holds an SSH key.
func EnsureKey(path string) (recipients []string, made bool, err error) {
	//lint:ignore SA1019 age cannot combine a post-quantum recipient with the other kinds, which an archive may already use.
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, false, fmt.Errorf("generate key: %w", err)
	}
	text := fmt.Sprintf("# recipient: %s\n%s\n", key.Recipient(), key)
	err = create(path, text)
	if err == nil {
		return []string{key.Recipient().String()}, true, nil
	}
	if !errors.Is(err, fs.ErrExist) {
		return nil, false, fmt.Errorf("generate key: %w", err)
	}
	all, err := readIdentity(path)
	if err != nil {
		return nil, false, fmt.Errorf("read identity %s: %w", path, err)
	}
	for _, key := range all {
		switch key := key.(type) {
		case *age.X25519Identity:
			recipients = append(recipients, key.Recipient().String())
		case *age.HybridIdentity:
			recipients = append(recipients, key.Recipient().String())
		case *agessh.Ed25519Identity, *agessh.RSAIdentity:
			return nil, false, fmt.Errorf("read identity %s: it is an SSH key; use its public key as the recipient",
				path)
		}
	}
	return recipients, false, nil
}

// create durably writes a new file. It fails if the file exists.
func create(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		// Remove the partial file, because EnsureKey never overwrites an existing one.
		return errors.Join(err, os.Remove(path))
	}
	return durable.SyncDir(filepath.Dir(path))
}
