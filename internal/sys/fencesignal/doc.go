// Package fencesignal lets an application learn, with one system call, that a node is keeping a database read-only.
//
// The fence mark itself is expensive to check. A connection that has seen the mark never sees its removal, and a new
// connection parses the whole schema. The application must not open the database or its -shm file either, because closing
// them would release SQLite's locks. So while a node holds a replica's write lock, it also locks one byte of the -wal
// file, which SQLite never locks.
//
// Only the signal's presence is evidence. It is absent on a primary, but also if the node has stopped or is too old.
package fencesignal
