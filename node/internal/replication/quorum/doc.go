// Package quorum determines up to which position each database is durable on a quorum of the voters. The
// primary tracks that in a [Barrier], one per term. The archiver waits on the Barrier, and so do syncs, which
// are client requests to make earlier commits durable. Every node that stores databases runs a [Responder] to
// answer other nodes.
//
// Nodes use a single [Request] type to ask each other where their transaction logs end. It has four uses:
//
//   - Heartbeat: every 200 ms, the primary checks whether its followers keep up.
//   - Sync: the primary waits until a voter has a commit on disk.
//   - Switchover: the sender waits until the next primary has all commits on disk.
//   - Recovery and registration: the sender learns which logs and database files a node has.
//
// During an election, a node promises the candidate to stop acknowledging commits from earlier epochs. A
// Responder therefore works in a fixed order. It waits for the requested positions, flushes its log, and only
// then checks that no such promise forbids the response. Candidates do not use this package; they obtain the
// promise through package cluster.
//
// Earlier lsnode releases use four separate RPCs instead; released.go translates in both directions.
package quorum
