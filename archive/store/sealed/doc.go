// Package sealed wraps a store and encrypts its objects in the "age" file format (https://age-encryption.org).
//
//	Put(name, body, meta) ─▶ age header: recipients, hash of the name ─┐
//	                         nonce, 64 KiB chunks encrypted on demand ─┼▶ store
//	                         encrypted metadata                       ─┘
//	Get(name, range)      ◀─ the chunks that cover the range
//
// Each object is an ordinary file that "age -d" can decrypt. Its header has one extra entry, which is protected
// by the header's MAC. The entry holds the SHA-256 of the object's name, so that one object cannot be
// substituted for another. It also holds a fingerprint of the recipients, the public keys that the object was
// encrypted for.
//
// Names, sizes and times remain visible. Content and metadata are encrypted, the latter because its checksums
// would leak information about the content.
//
// The archive has one directory per epoch. Each directory is either unencrypted, or encrypted for one set of
// recipients. A later primary re-uploads missing objects there only if it has the same recipients. A header's
// length depends only on the recipients, so all headers in a directory have the same length.
//
// To report plaintext sizes, a listing must subtract that length from each stored size. It reads the length
// from one object, the directory's manifest (epoch.json). The manifest keeps its header when it is rewritten.
//
// The encryption guarantees integrity but does not authenticate the writer. Anyone with write access to the
// store can forge data if they know a recipient, or by adding an entire unencrypted directory.
package sealed
