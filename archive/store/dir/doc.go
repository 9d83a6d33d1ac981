// Package dir stores objects as files under a directory, which may be on a file system shared by several hosts.
//
//	DIR/a/b/c, a/b/c~meta  an object and its metadata; see package filelayout
//	DIR/~lsnode/tmp/…      files being written
//	DIR/~lsnode/lock/a     locked (flock) while adding or removing files under "a"
//
// Invariants:
//   - An object is created by link(2) of a synced file, after its metadata is durable. It is therefore either
//     complete, with its metadata, or absent.
//   - A link never overwrites, so exactly one of several creators wins, even if locks do not work across hosts.
//   - No path escapes the directory, even through symbolic links.
//
// An unmounted disk looks like an empty store. To detect it, the caller can name a marker object with
// [Store.Anchored]. While the marker is missing, operations on other objects fail with [store.ErrNotMounted].
//
// Reads never write, so they work on read-only media.
package dir
