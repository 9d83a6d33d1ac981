package secure

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
)

// HKDF info strings, one for each value that is derived from a token. They must never change, because all
// versions of lsnode have to derive the same keys.
const (
	infoKeyID   = "lsnode 1 key id"
	infoGossip  = "lsnode 1 gossip key"
	infoSealing = "lsnode 1 sealing key"
	infoCA      = "lsnode 1 certificate authority seed"
	infoArchive = "lsnode 1 archive key"
)

// derive returns n bytes derived from the token with HKDF-SHA-256 (RFC 5869). The info string identifies their
// purpose. No salt is needed, because the token is uniformly random.
func (t Token) derive(info string, n int) []byte {
	key, err := hkdf.Key(sha256.New, t.bytes(), nil, info, n)
	if err != nil {
		panic("secure: derive key: " + err.Error()) // happens only if n exceeds HKDF's limit of 255 times the hash size
	}
	return key
}

// KeyID returns the token's public identifier: 16 hex digits that reveal nothing about the secret.
func (t Token) KeyID() string { return hex.EncodeToString(t.derive(infoKeyID, 8)) }

// GossipKey returns the 32 bytes with which gossip is encrypted (AES-256).
func (t Token) GossipKey() []byte { return t.derive(infoGossip, 32) }

// SealingKey returns the 32-byte key material for encrypting messages that pass through an external broker.
func (t Token) SealingKey() []byte { return t.derive(infoSealing, 32) }

// ArchiveKey returns the 32-byte key with which a cluster proves that it owns an archive.
func (t Token) ArchiveKey() []byte { return t.derive(infoArchive, 32) }

// caKey returns the cluster CA's key, the same on every node.
func (t Token) caKey() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(t.derive(infoCA, ed25519.SeedSize))
}
