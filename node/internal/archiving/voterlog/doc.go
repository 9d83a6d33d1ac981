// Package voterlog writes and reads the commits that are stored in the archive voter.
//
// A cluster of two hosts has no majority when one host is down. It can therefore use the archive's object store
// as a third voter, called the archive voter. A commit then reaches a quorum once the remaining host and the
// archive voter both have it.
//
// The voter's data is separate from the backups in the same store, which are uploaded later. For each database
// the voter stores a tail: the primary's recent log records, which the backups may lack. Three types handle
// tails:
//   - [Builder] creates them from the primary's transaction log.
//   - [Source] serves them to the next primary, so that it can catch up.
//   - [Restorer] adds them to a restore from the backups, for example after all hosts are lost.
//
// A tail is split into parts. Small parts are embedded in the one object that holds the voter's state (see
// cluster/archivevoter). Larger parts are separate objects. Parts that are already backed up are retained for a
// while, so that a host that was briefly down can catch up without reading the whole database.
//
// If the primary's log does not reach back to the end of the backups, the tail starts with the full database.
// Waiting for a new backup instead would deadlock: a backup waits for a quorum, and the quorum waits for the
// tail.
//
// Tails are encrypted with a key that only the hosts have.
//
// A restore must work without any host, so the parts that are not backed up yet are stored again under a second
// key. That key is derived from the first. It is stored beside the backups and protected by their encryption,
// if any.
//
// The package does not decide when to use the voter, and it does not modify databases.
package voterlog
