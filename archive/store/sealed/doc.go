// Package sealed wraps a store and encrypts its objects with age.
//
//	Put(key, body, meta) ─▶ age header: recipients, hash of the key      ─┐
//	                        nonce, 64 KiB chunks encrypted on demand     ─┼▶ store
//	                        encrypted metadata                           ─┘
//	Get(key, range)      ◀─ only the chunks that cover the range
//
// Each object is an ordinary age file that "age -d" can decrypt. Its header has one extra stanza, which
// wraps no key but is covered by the header's MAC. The stanza holds the SHA-256 of the object's key, so
// that one object cannot be substituted for another, and a tag that shows whether the object was encrypted
// for the current recipients.
//
// Names, sizes and times remain visible. Content and metadata are encrypted, the latter because its
// checksums would leak information about the content.
//
// A listing must report plaintext sizes without reading each object. This works because one term writes all
// objects in an epoch's directory: either none is encrypted, or all are encrypted for the same recipients
// and have headers of the same length. A later term re-uploads missing objects there only if it has the
// same recipients. The directory's manifest shows which case applies, and an archive may have directories
// of both kinds. For that reason a rewritten manifest keeps its original header.
//
// Age guarantees integrity but does not authenticate the writer. Anyone with write access to the store can
// forge data if they know a recipient, or by adding an entire unencrypted directory.
package sealed
