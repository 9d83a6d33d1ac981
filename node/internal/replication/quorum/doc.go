// Package quorum determines up to which position each database is durable on a quorum of the voters. The
// primary has one [Barrier] per term, on which syncs and the archiver wait. Every node that stores
// databases runs a [Responder].
//
// Nodes use a single [Request] to ask each other where their logs end:
//
//	sender                    fields              result
//	primary, every 200 ms     Epoch, Heartbeat    whether a follower keeps up
//	sync                      Epoch, Await, More  a voter has a commit on disk
//	switchover                Await               the target has everything on disk
//	recovery, registration    Survey              a node's logs and database files
//
// A Responder waits for the awaited positions, flushes its log, and then checks that it has not promised a
// higher epoch, in that order. Released versions use four separate RPCs instead; released.go translates in
// both directions.
//
// A candidate does not use this request. It asks through package cluster, because the response to a
// candidate is also a promise to reject lower epochs.
package quorum
