// Package sftp stores objects as files on an SFTP server, which small teams often already have. It needs no
// shell on the server and works in a chroot.
//
// SFTP has no locks that are released when their holder dies. A writer therefore locks an object with a
// directory, called a claim.
//
//	Put, Replace, Delete ─▶ claim ─┐
//	Get, Stat, List ───────────────┴─▶ withRetry ─▶ session: one SSH connection,
//	                                                many concurrent requests
//
// The directory layout is that of package filelayout, so package dir, Litestream and ordinary file tools can read
// it. Writers use two more kinds of directories. Below, ID identifies one write attempt, and KEY is a hash of
// the object's key.
//
//	DIR/~lsnode/sftp/new/ID/ID/…     a writer's files before it locks the object
//	DIR/~lsnode/sftp/claim/KEY/ID/…  the same files while it holds the lock
//
// # Mutual exclusion between hosts
//
// A writer acquires a claim by renaming new/ID to claim/KEY. The inner directory ID/ moves along and identifies
// the holder. The file system rejects the rename unless the target is absent or empty, so a claim has at most
// one holder.
//
// Every change to an object's files is a rename out of claim/KEY/ID/ (new content or metadata) or into it (a
// file to delete). The rename fails unless ID still holds the claim at that instant. It is therefore safe to
// break a claim at any time by removing claim/KEY/ID, whether or not the holder is dead and regardless of
// clocks. A holder that was merely slow finds its directory gone, can make no further change, and starts over.
// Waiters break a claim that has had the same holder for Options.Patience. A writer also breaks its own claim
// when it retries after losing its connection.
//
// As a result, a check made under a claim (does the object exist, does it still have this version) remains
// valid until the rename that follows. Creating an object also uses the plain SFTP rename, which never
// overwrites. Package dir does not know about claims, so a directory must not be written over SFTP and directly
// at the same time.
//
// # Durability and visibility
//
// A writer syncs the metadata and content files, and then renames them into place in that order. It syncs their
// directory after each rename. A new object is therefore either complete, with its metadata, or absent. During
// a Replace, a reader can see the new metadata with the old content.
//
// Writes rely on two extensions, both provided by OpenSSH. Without fsync@openssh.com, durability depends on the
// server. Without posix-rename@openssh.com, all writes fail.
//
// # Versions
//
// SFTP reports modification times in whole seconds and has no inode numbers. A version consists of that time,
// the size, and a hash of the first 32 KiB. Replace always advances the time.
package sftp
