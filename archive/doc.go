// Package archive and its subpackages store databases in object storage as segments (runs of consecutive
// transactions) and snapshots, both in the LTX format. A database can be restored to the end of any retained
// segment or snapshot, with or without a running cluster.
//
//	log (committed part) ─▶ archiver ─▶ store (S3, SFTP, directory) ─▶ restore ─▶ file
//	                         │ ▲
//	                         ▼ │ compaction, snapshots, retention
//	                       progress in the Raft state
//
// The main subpackages are:
//
//	store     the object store interface, its implementations, and encryption
//	owner     which cluster owns an archive: cluster.json, authenticated by the cluster's secret token
//	policy    upload and compaction intervals, and retention
//	compose   builds files from a node's log or from archived objects
//	layout    keys, folders and manifests
//	ltxfile   writes, reads and verifies one LTX file
//	archiver  runs on the primary: segments, compaction, snapshots, retention
//	restore   plans and executes restores
//	livecopy  keeps a read-only replica at the archive's newest state
//
// An epoch is one primary's term of office. Each database has a folder for each epoch in which it was archived.
// A folder can continue an earlier folder, called its parent. A manifest file in the folder names the parent
// and the transaction at which the folder branches off.
//
// Within a folder, segments are grouped into levels. Compaction merges the small segments of one level into
// larger segments of the next level.
//
// If a segment is lost or damaged, the primary tries to rebuild it from its transaction log. This is called a
// repair.
//
// A name can be deleted and used again. Positions continue from one of its databases to the next, and marks beside
// the folders record where each one ended; see layout.Incarnation.
//
// Invariants:
//   - The mark of a deletion is stored before any object of the next database with that name. No restore crosses it.
//   - Nothing is archived beyond the position that is durable on a quorum of voters, so a failover never
//     discards an archived transaction.
//   - Segments and snapshots are created but never overwritten. cluster.json and manifests are replaced only by
//     compare-and-swap.
//   - Only an epoch's primary adds new transactions to that epoch's folder. A restore that follows a folder to
//     its parent ignores the parent's objects beyond the branch point.
//   - Within one folder and level, objects become visible in TXID order, except during a repair.
//   - A primary may repair a lost segment in any folder. A damaged segment must be deleted first, so a primary
//     repairs damaged segments only in its own epoch's folder.
//   - Retention deletes an object only after the decision is committed to the Raft state. An object's age is
//     measured by the store's clock, if the store has one. Retention deletes nothing while the clocks of the
//     nodes and the store disagree.
//   - Commit times never decrease from one transaction to the next.
//   - A restore reads and verifies in full every object that it uses. The restored file matches the checksum
//     recorded with the last object, if there is one. A damaged object yields an error that names it, never a
//     wrong database.
//
// These packages know nothing about elections, or about SQLite beyond its pages.
package archive
