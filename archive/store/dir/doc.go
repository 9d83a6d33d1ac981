// Package dir stores objects as files under a directory, which may be on a file system shared by several hosts.
//
//	DIR/a/b/c, a/b/c~meta  an object and its metadata; see package files
//	DIR/~lsnode/tmp/…      files being written
//	DIR/~lsnode/lock/a     locked (flock) while adding or removing files under "a"
//
// Invariants:
//   - An object is created by link(2) of a synced file, after its metadata is durable. It is therefore either
//     complete, with its metadata, or absent.
//   - A link never overwrites, so exactly one of several creators wins, even if locks do not work across hosts.
//   - The caller can name an object that must always exist; see [Store.Anchored]. If that object is absent, the
//     disk is assumed to be unmounted, and no other object is written or reported as missing.
//   - No path escapes the directory, even through symbolic links.
//
// Reads never write, so they work on read-only media.
package dir
