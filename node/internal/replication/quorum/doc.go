// Package quorum determines up to which position each database is durable on a quorum of the voters. The
// primary tracks that in a [Barrier], one per term. The archiver waits on the Barrier, and so do syncs, which
// are client requests to make earlier commits durable. Every node that stores databases runs a [Responder] to
// answer other nodes.
//
// Nodes use a single [Request] type to ask each other where their transaction logs end:
//
//	purpose                   fields that are set  what the sender learns
//	heartbeat, every 200 ms   Epoch, Heartbeat     whether a follower keeps up with the primary
//	sync                      Epoch, Await, More   that a voter has a commit on disk
//	switchover                Await                that the next primary has all commits on disk
//	recovery, registration    Survey               which logs and database files a node has
//
// During an election, a node promises the candidate to stop acknowledging commits from earlier epochs. A
// Responder checks for such a promise last, after waiting for the requested positions and flushing its log. An
// earlier check could miss a promise made in the meantime. Candidates obtain the promise through package
// cluster, not through this package.
//
// Earlier lsnode releases use four separate RPCs instead; released.go translates in both directions.
package quorum
