// Package archive and its subpackages store databases in object storage as segments and snapshots in the
// LTX format. From these, any database can be restored to any archived transaction boundary, with or
// without a running cluster.
//
//	log (committed part) ─▶ archiver ─▶ store (S3, SFTP, directory) ─▶ restore ─▶ file
//	                         │ ▲
//	                         ▼ │ compaction, snapshots, retention
//	                       progress in the Raft state
//
// The subpackages are:
//
//	store     the object store interface, its implementations, and encryption
//	owner     which cluster owns an archive: cluster.json, authenticated by the token
//	policy    upload and compaction intervals, and retention
//	compose   builds files from a node's log or from archived objects
//	layout    keys, folders and manifests
//	ltxfile   writes, reads and verifies one LTX file
//	archiver  runs on the primary: segments, compaction, snapshots, retention
//	restore   plans and executes restores
//	livecopy  keeps a read-only replica at the archive's newest state
//
// Invariants:
//   - Nothing is archived beyond the position that is durable on a quorum of voters, so a failover never
//     discards an archived transaction.
//   - Segments and snapshots are created but never overwritten. cluster.json and manifests are replaced
//     only by compare-and-swap. An epoch's folder is written only by that epoch's primary. Its manifest
//     names the branch point in its parent, and restores ignore the parent's objects beyond that point.
//   - Within one folder and level, objects become visible in TXID order.
//   - Repair is the exception to the previous two rules. A lost segment is rebuilt from the log under its
//     original key, possibly by a later primary. A damaged segment is deleted and rebuilt, but only in the
//     primary's own folder.
//   - Retention deletes an object only after the decision is committed to the Raft state, and only if the
//     object is old by the store's clock. It deletes nothing while clocks disagree.
//   - Commit times never decrease from one transaction to the next.
//   - A restored file matches the checksum recorded with its last object, and every object used is read in
//     full and verified. An altered archive yields an error that names the object, never a wrong database.
//
// These packages know nothing about elections, or about SQLite beyond its pages.
package archive
