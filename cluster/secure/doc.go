// Package secure derives a cluster's keys and certificates from its single secret, the token:
//
//	                        ┌─▶ key ID          public; identifies the token in each handshake
//	token ── HKDF-SHA-256 ──┼─▶ gossip key      AES-256 for memberlist
//	(256 random bits)       ├─▶ sealing key     encrypts messages sent through an external broker
//	                        ├─▶ archive key     proves ownership of the archive
//	                        ├─▶ succession key  encrypts the next token
//	                        └─▶ CA key          Ed25519 ──▶ CA certificate, the same on every node
//	                                                          └──▶ node certificate, created at startup
//
// Any holder of the token can issue a certificate for any node ID. Without the token, both clients and
// servers fail the TLS handshake. A certificate therefore identifies a peer only among nodes that trust
// each other.
//
// Design choices:
//
//   - The CA key is Ed25519 because Go derives it deterministically from a seed, which is not true of
//     ECDSA.
//   - Certificates never expire. They exist only in memory, next to the token that can issue new ones, so
//     expiry would protect nothing. It would, however, lock out a host with a wrong clock, which is common
//     after a reboot, and require renewal at run time. Rotating the token invalidates all certificates.
//   - The client sends the key ID in SNI. A server without that key aborts the handshake before it reveals
//     anything, with a distinct alert from which the client learns the reason. This also lets a server
//     accept two tokens during a rotation ([Keyring]) and select the one that a peer uses.
//   - Session tickets are disabled, so every connection proves possession of the token.
//
// During a rotation, the Raft log contains the next token, encrypted with a key derived from the current
// one. Anyone who can read the log can also read the current token next to it. In the data directory,
// cluster.token holds the token in use and cluster.tokens.json ([Held]) lists the other accepted tokens.
// Both files are replaced atomically.
//
// The token is never printed: logs, errors and JSON show a [Token] as its key ID. Only [Token.Reveal]
// returns its text.
//
// The package does not encrypt data at rest, and it grants the same permissions to all nodes that have the
// token.
package secure
