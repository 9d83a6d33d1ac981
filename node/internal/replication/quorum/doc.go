// Package quorum determines up to which position each database is durable on a quorum of the voters. The
// primary has one [Barrier] per term. The archiver waits on it, and so do syncs (client requests to make
// earlier commits durable). Every node that stores databases runs a [Responder].
//
// Nodes use a single [Request] type to ask each other where their logs end:
//
//	purpose                   fields that are set  what the sender learns
//	heartbeat, every 200 ms   Epoch, Heartbeat     whether a follower keeps up with the primary
//	sync                      Epoch, Await, More   that a voter has a commit on disk
//	switchover                Await                that the next primary has all commits on disk
//	recovery, registration    Survey               which logs and database files a node has
//
// A Responder waits for the awaited positions, flushes its log, and then checks that it has not promised a
// higher epoch to a candidate, in that order. Earlier lsnode releases use four separate RPCs instead;
// released.go translates in both directions.
//
// A candidate does not use this request. It asks through package cluster, because the response to a candidate
// is also a promise to reject lower epochs.
package quorum
