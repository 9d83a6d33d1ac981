// Package sqlitefile implements SQLite's file formats, wal-index layout and locking protocol. It follows
// SQLite's documents "Database File Format" and "WAL-mode File Format", and wal.c where they are silent. It
// imports no other lsnode package.
//
//	page 1 of the database    ParseDBHeader, Mark, SetMark, Normalise
//	-wal                      WALHeader, FrameHeader, Checksum, FrameOffset
//	-shm: content             Index: header, marks, page numbers, lookup (read-only)
//	-shm: locks               TryLock, Lock, Unlock, Holder
//	-wal and -shm: writing    Writer: one commit, as SQLite's own writer does it
//	-wal into the database    Checkpoint
//
// "The mark" is the write version in byte 18 of page 1, which lsnode sets to [MarkFenced] to make a database
// read-only. It is unrelated to the read marks in the wal-index.
//
// The caller opens and closes all files. Closing any descriptor of a file releases every POSIX lock that SQLite
// holds on that file in this process. The caller must therefore keep its descriptors of the database, -wal and
// -shm files open until the process's last SQLite connection to that database is closed.
//
// This package uses open file description (OFD) locks, which belong to the open file rather than to the
// process. Two users of the same *os.File never conflict with each other, but both conflict with SQLite's POSIX
// locks, including those of this process.
//
// Integers in the database file and the -wal are big-endian; the wal-index uses the host's byte order. No
// content of the database file or the -wal can make this package panic, loop forever or allocate memory in
// proportion to a size stored in the file.
package sqlitefile
