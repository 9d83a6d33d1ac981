// Package sealed wraps a store and encrypts its objects with age (https://age-encryption.org).
//
//	Put(key, body, meta) ─▶ age header: recipients, hash of the key  ─┐
//	                        nonce, 64 KiB chunks encrypted on demand ─┼▶ store
//	                        encrypted metadata                       ─┘
//	Get(key, range)      ◀─ the chunks that cover the range
//
// Each object is an ordinary age file that "age -d" can decrypt. Its header has one extra entry (a stanza),
// which wraps no key but is covered by the header's MAC. The stanza holds the SHA-256 of the object's name, so
// that one object cannot be substituted for another. It also holds a fingerprint of the recipients (public
// keys) that the object was encrypted for.
//
// Names, sizes and times remain visible. Content and metadata are encrypted, the latter because its checksums
// would leak information about the content.
//
// A listing must report plaintext sizes without reading each object. The plaintext size follows from the stored
// size and the length of the age header. All headers in an epoch's directory have the same length, so a listing
// reads just one: that of the directory's manifest (epoch.json). For that reason, a rewritten manifest keeps
// its original header.
//
// The lengths are equal because one primary, in one Raft term, writes the whole directory. It encrypts either
// no object or all objects for the same recipients. A later primary re-uploads missing objects there only if it
// has the same recipients. An archive may have both encrypted and unencrypted directories.
//
// Age guarantees integrity but does not authenticate the writer. Anyone with write access to the store can
// forge data if they know a recipient, or by adding an entire unencrypted directory.
package sealed
