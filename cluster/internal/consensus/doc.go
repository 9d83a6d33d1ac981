// Package consensus replicates the cluster's small shared state with Raft and reports which node is the
// leader. It wraps hashicorp/raft and supplies the transport over the node's port, storage in the data
// directory, timing, and typed errors.
//
//	Apply ──▶ raft log (bbolt) ──▶ quorum ──▶ Machine, on every node in the same order
//	                                 │
//	             over the node's port, ALPN "lsnode-raft/1", each peer by its node ID
//
// Files in the configured directory:
//
//	raft.db      the log (bbolt, fsync on every write)
//	ballot.json  term and vote; every election waits for this file
//	snapshots/   periodic snapshots of the state, which keep the log short
//
// # Leader and primary
//
// The Raft leader may propose changes to the state, and nothing more. It is not necessarily the primary,
// and safety does not depend on Raft's leader lease: lsnode's own lease decides which node may write.
// [Consensus.Lead] returns a context that is canceled when leadership ends, so callers notice even a brief
// loss.
//
// Pre-vote is enabled. A node that returns from a partition or a pause checks whether it could win before
// it raises its term, so it does not depose a healthy leader. A node therefore becomes leader only if a
// quorum has not heard from a leader for the election timeout, if the leader hands over, or through
// [Consensus.Campaign].
//
// # Differences from the library's defaults
//
//   - Peers are dialed by node ID at the address that the resolver currently returns, and the handshake
//     verifies the ID. The addresses in Raft's configuration are only a fallback.
//   - After failures the library backs off for up to ten seconds before it replicates to a peer again. Here
//     a failed request instead blocks until the peer responds to a heartbeat (see peerTransport), so a
//     returning node catches up immediately.
//   - Only heartbeats that change no state bypass Raft's main loop (see heartbeatRouter).
//   - Leadership transfer does not use the library's implementation, which can leave a leader permanently
//     rejecting changes (see Consensus.handOver).
//   - Term and vote are stored separately from the log (see ballots), and most redundant messages to
//     followers are suppressed (see dedupPipeline).
//   - A follower accepts the entries after its snapshot whatever its log holds (see Consensus.matchSnapshot), and
//     a snapshot's directory is synced before its rename (see snapshotStore).
//   - A removed node does not shut down its Raft instance automatically; the caller decides what to do.
//
// Database pages never pass through this package.
package consensus
