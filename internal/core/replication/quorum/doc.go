// Package quorum determines up to which position each database is durable on a quorum of the voters. The
// primary tracks that in a [Barrier], one per term. The archiver waits on the Barrier. So do syncs, which are
// client requests to make earlier commits durable.
//
// A node sends a [Request] to ask another node where its transaction logs end. Every node that stores databases
// runs a [Responder] to answer. The fields of the Request depend on its purpose:
//
//	purpose                  Request fields      what the sender learns
//	heartbeat, every 200 ms  Epoch, Heartbeat    whether a follower keeps up with the primary
//	sync                     Epoch, Await, More  that a voter has a commit on disk
//	switchover               Await               that the next primary has all commits on disk
//	recovery, registration   Survey              which logs and database files a node has
//
// During an election, a node promises the candidate to stop acknowledging commits from earlier epochs. Package
// cluster obtains that promise, and the Responder honors it by rejecting the old primary's requests. The
// Responder first waits for the requested positions and flushes its log, and only then checks for a promise. An
// earlier check could miss a promise made during the wait.
package quorum
