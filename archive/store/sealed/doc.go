// Package sealed wraps a store and encrypts its objects with age (https://age-encryption.org).
//
//	Put(key, body, meta) ─▶ age header: recipients, hash of the key      ─┐
//	                        nonce, 64 KiB chunks encrypted on demand     ─┼▶ store
//	                        encrypted metadata                           ─┘
//	Get(key, range)      ◀─ only the chunks that cover the range
//
// Each object is an ordinary age file that "age -d" can decrypt. Its header has one extra entry (a stanza),
// which wraps no key but is covered by the header's MAC. The stanza holds the SHA-256 of the object's name,
// so that one object cannot be substituted for another. It also holds a fingerprint of the recipients
// (public keys) that the object was encrypted for.
//
// Names, sizes and times remain visible. Content and metadata are encrypted, the latter because its
// checksums would leak information about the content.
//
// A listing must report plaintext sizes without reading each object. This works because one primary, in one
// Raft term, writes all objects in an epoch's directory: either none is encrypted, or all are encrypted for
// the same recipients and have headers of the same length. A later primary re-uploads missing objects there
// only if it has the same recipients. The directory's manifest (epoch.json) shows which case applies, so a
// rewritten manifest keeps its original header. An archive may have directories of both kinds.
//
// Age guarantees integrity but does not authenticate the writer. Anyone with write access to the store can
// forge data if they know a recipient, or by adding an entire unencrypted directory.
package sealed
