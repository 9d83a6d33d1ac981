// Package voterlog writes and reads the commits that are stored in the archive voter.
//
// A cluster of two hosts has no majority when one host is down. It can therefore use the archive's object store
// as a third voter, called the archive voter. A commit then reaches a quorum once the remaining host and the
// archive voter both have it.
//
// The voter's data is separate from the regular archive, which is uploaded later. For each database the voter
// stores a tail: the primary's recent log records, which the regular archive may lack. Three types handle
// tails:
//   - [Builder] creates them from the primary's transaction log.
//   - [Source] serves them to the next primary, so that it can catch up.
//   - [Restorer] adds them to a restore from the archive, for example after all hosts are lost.
//
// A tail is split into parts. Small parts are embedded in the one object that holds the voter's state (see
// cluster/archivevoter). Larger parts are separate objects. Parts that the regular archive already has are
// retained for a while, so that a host that was briefly down can catch up without reading the whole database.
//
// If the primary's log does not reach back to the end of the regular archive, the tail starts with the full
// database. Waiting for the archive to catch up would deadlock. It receives only commits that are durable on a
// quorum, and with one host left the quorum needs the voter.
//
// Tails are encrypted with the voter's key, which only the hosts have. A restore must work without any host, so
// the parts that the regular archive lacks are stored a second time, encrypted with a restore key. The restore
// key is derived from the voter's key. It is stored in the archive, under the archive's own encryption if it
// has any.
//
// The package does not decide when to use the voter, and it does not modify databases.
package voterlog
