// Package cluster elects the primary and lets the nodes of a cluster find and call each other. It reaches the
// databases only through the [Data] interface.
//
// [Cluster.Run] runs one role at a time, each as a function call (role.go). A candidate is a Raft leader that
// is preparing to become primary:
//
//	follower ──(Raft leader)──▶ candidate ──(promoted, lease held)──▶ primary
//	Data.Follow                 Data.Positions, Data.Advance          Data.RunPrimary
//	   ▲                           │                                     │
//	   └───────────────────────────┴─────(lease or leadership lost)──────┘
//
// This package holds the roles and the operations that callers request. Its subpackages do the rest:
//   - Package member connects the nodes and holds the replicated state. RPC, gossip and Raft share one port
//     with mutual TLS.
//   - Package bootstrapvote chooses the node that bootstraps a cluster.
//   - Package joining adds members.
//   - Package majority counts quorums.
//   - Package lease defines the timing rules of the primary's lease.
//   - Package leasing grants and renews leases according to those rules.
//   - Package adaptive adjusts the length of the lease.
//   - Package succession starts an election when the primary is unresponsive.
//   - Package promote chooses the positions from which a new primary continues.
//   - Package reconfig changes the voters, and lets the archive be the third voter of a two-host cluster.
//   - Package rotation changes the cluster token, the secret with which the nodes authenticate each other.
//   - Package recovery turns a stopped node into a single-node cluster after the quorum is lost.
//
// # Invariants
//
//   - At most one node may write at any instant, and each epoch has at most one primary. This depends only on
//     the lease, never on Raft's timers.
//   - A primary's term starts only after a quorum of voters has reported its database positions. Before it
//     reports, each voter records on disk that it will accept nothing from a lower epoch.
//   - A witness is a voter without databases. It votes and grants leases, but never counts as a replica and is
//     never primary: if Raft elects it, it transfers leadership. It becomes a voter only when every other voter
//     has all the acknowledged commits (package reconfig).
//   - A candidate also waits for the last primary's positions, unless it was present in that primary's term
//     (package promote). The wait normally lasts at most a few seconds. If the responding voters need a
//     witness to form a quorum, that primary may have the only copy of some commits. The wait then lasts until
//     the primary returns or an operator removes it (lastprimary.go).
//   - While the replicated state records writes that were confirmed with one copy, a candidate waits in the same way
//     for a node that has them, even if it was present (onecopy.go).
//   - Nodes do not try to replace a primary that can still renew its lease. The exceptions are a switchover and
//     the expiry of Raft's own timeouts.
//   - Voters change one at a time, and only while the primary holds the lease, so the quorums of two
//     consecutive candidates always overlap.
//   - A restarting member first asks the others whether another process has its identity. Until then, it
//     neither votes nor grants leases (package joining).
//   - While failover is paused and the last primary is still a member, only that node or the target of a
//     switchover requests positions. Any other Raft leader tries to transfer leadership to one of them.
//   - Among nodes that are started with the same configuration, only the one that collects the durable votes of
//     a majority bootstraps the cluster. Each node has one vote.
//   - A node tells the voters that an epoch's writes have ended only when that is certain. For a primary, this
//     means that [Data.RunPrimary] has returned without an error. For a candidate, it means that a quorum
//     reported its positions, but the candidate stopped without becoming primary. If a node dies or hangs, its
//     guard process can send the notice instead ([Client]).
//
// An unresponsive primary is replaced as soon as its lease expires. The voters know that instant, and ask each
// other whether a quorum has received no renewal (package succession). Raft's slower randomized timeouts are
// the fallback.
//
// A candidate that fails hands over to the voter that it has tried least recently, and stays the Raft leader if no
// other voter may be primary. Repeated failures or resignations delay its next candidacy (failures.go).
//
// After "lsnode recover", the dropped hosts may still form a quorum of the old voters. A candidate that has not
// recently seen a primary therefore first checks the other nodes and the archive for a recovery.
//
// # Token rotation
//
// The token is rotated online, in phases that are recorded in the replicated state. A phase ends when every
// member has durably completed and confirmed it:
//
//	accept  every node accepts the new token as well as the old one
//	use     every node authenticates with the new token, and confirms after it has drained
//	        and replaced its connections; either token proves ownership of the archive
//	retire  every node accepts only the new token and closes all other connections
//
// Any two members therefore have a token that both accept. No phase depends on a particular leader or on a
// clock: a node that crashes repeats the phase when it restarts. By default the rotation waits for absent
// members, and no node rejects the old token meanwhile.
//
// Handing the new token to any node that returns with the old one would defeat the rotation, because a late
// node is indistinguishable from an attacker who stole the old token. Instead, the operator can make the
// rotation skip unresponsive members, and then copies the token to them. No node may join during a rotation: it
// could miss a phase, and an attacker with the old token would receive the new one as a member.
//
// # Clocks and scope
//
// Lease times are read from CLOCK_BOOTTIME, so a suspended host finds its lease expired when it resumes.
//
// The package does not store or send pages, and does not manage the database files.
//
// # Entry points
//
// Before using a new format, check what all members support with [Cluster.AllSupport]. To let a member leave, expire or
// learn of a recovery, use [Config.Ephemeral], [Cluster.Depart] and secure.Notice.
package cluster
