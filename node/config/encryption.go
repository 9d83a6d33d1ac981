package config

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/archive/store/sealed"
)

// validateEncryption checks the archive encryption settings without reading any file.
func (c Config) validateEncryption() (errs []error) {
	switch {
	case len(c.ArchiveRecipients) == 0 && len(c.ArchiveIdentities) == 0:
		return nil
	case c.Archive == "":
		errs = append(errs, errors.New("keys for an archive are given and no archive: name it with --archive"))
	case len(c.ArchiveIdentities) == 0:
		errs = append(errs,
			errors.New("the archive is to be encrypted and this node can't read it, which it does to merge, to restore and to look whether that can be done: "+
				"name the file with a private key with --archive-identity; "+sealed.KeygenCommand+" makes one"))
	case len(c.ArchiveRecipients) == 0:
		errs = append(errs,
			errors.New("a private key for the archive is given, and not for whom that is encrypted: name the public key with --archive-recipient; "+
				"lsnode archive keygen -o FILE shows that of a file"))
	}
	if err := sealed.CheckRecipients(c.ArchiveRecipients); err != nil {
		errs = append(errs, fmt.Errorf("archive recipient: %w", err))
	}
	return errs
}

// loadArchiveKeys loads the archive's encryption keys and verifies that this node can decrypt what it
// encrypts. It returns nil if the archive is not encrypted.
func (c Config) loadArchiveKeys() (*sealed.Keys, error) {
	if len(c.ArchiveRecipients) == 0 {
		return nil, nil
	}
	keys, err := sealed.LoadKeys(c.ArchiveRecipients, c.ArchiveIdentities)
	if err != nil {
		return nil, fmt.Errorf("encrypt the archive: %w", err)
	}
	return keys, nil
}
