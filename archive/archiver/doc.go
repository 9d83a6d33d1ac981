// Package archiver uploads a primary's committed transactions to one archive destination and maintains the
// objects there. An [Archiver] lives for one Raft term.
//
// Transactions are uploaded in batches called segments. Each epoch has its own folder in the archive, described
// by a manifest file.
//
// The archiver verifies the archive in two ways. A restorability check plans a restore and inspects the header
// and trailer of objects that it has not seen before. The code calls this "proving". A test restore reads every
// byte that a restore needs. Between the restorability checks of a busy database, spot checks look only for its
// snapshot and manifest, and start a restorability check if those have changed. That check reads a changed snapshot
// in full. If a listing lacks an object that was uploaded in the last minutes, the archiver requests it by name.
//
// A snapshot is read from the local database, and takes from the archive only the pages that have changed since the
// archived position. Large snapshots, merged segments and transactions are streamed instead of being staged on disk.
//
// Lost or damaged segments are rebuilt from the transaction log. If that is not possible, the archive continues
// from a snapshot of the database.
//
// Unless the policy has a snapshot interval, the archive grows with the changes instead of the database's size. The daily
// snapshot then waits until the later segments weigh half as much as the last snapshot, or the database has shrunk to half
// its size. It waits at most half the retention period, or 30 days. Each restorability check weighs the segments of its
// plan, so the rule needs no stored state.
//
// So that a store's lifecycle rules are safe, an idle database gets a new snapshot once per retention period. That
// takes two uploads if the same primary wrote the previous one. Manifests, like the objects at the archive's root,
// are rewritten at least every half period. If expiry is disabled, that period is the default retention.
//
// Each database has a planner, which does no I/O and decides which job is due. Jobs run in three concurrent
// groups, called lanes, so that slow work does not delay uploads:
//   - The upload lane uploads segments and records the progress in the Raft state.
//   - The maintenance lane runs compaction, snapshots, restorability checks and the deletion of expired
//     objects.
//   - The test lane runs test restores.
//
// The due jobs of a lane take turns, so none starves on a slow store.
//
// Invariants:
//   - Only transactions that are durable on a quorum are archived.
//   - An Archiver writes new transactions only to the folder of its own epoch, and writes the folder's manifest
//     first. In earlier folders it only adds missing segments, refreshes manifests and deletes expired objects.
//   - The page size changes only with a snapshot, which can be in the middle of an epoch.
//   - Segments and snapshots are never overwritten. A retried segment upload has the same bytes.
//   - Before it deletes an expired object, the archiver records the decision in the Raft state and waits for a
//     grace period.
//   - Expired objects are not deleted while this host's clock disagrees with that of the store or another node.
//   - The hold on abandoned commits is stored before the first upload of the epoch that abandons them.
//   - Finding and deleting expired objects needs no successful write to the store, so a full store recovers.
//
// The package does not elect the primary or decide who owns the archive. It relies on [Node] for both.
//
// # Temporary files and snapshots
//
// lsnode normally writes a snapshot or merged segment to a temporary file, and then uploads that file. If the file
// would exceed 60 MB or a quarter of the free disk space, lsnode streams the data straight to the store instead.
//
// A snapshot must show one state of the database, although the application keeps writing during the upload. lsnode
// therefore needs the old contents of the pages that the application overwrites, and normally gets them from the
// archive. That is impossible for the first snapshot, and for one that repairs the archive. For those, lsnode saves
// the old contents itself: 16 MB in memory, and the rest in the data directory.
//
// If the saved pages or the WAL outgrow the free disk space, the upload fails and is retried. If saving the pages
// failed, the retry holds a read transaction open instead. That transaction can make the WAL grow too large, or block
// one of the application's checkpoints. If that happens, lsnode copies the snapshot to a temporary file and ends the
// transaction. This requires free space of twice the snapshot's size.
//
// The primary also writes a snapshot when the database's page size changes. If its first upload has every page, as
// after VACUUM, it downloads the header of the last archived object to compare the sizes. If that download fails or
// takes more than 5 seconds, it writes a snapshot too. A store that has just been slow to list the objects gets up to
// a minute.
//
// # Deletions and a shared retention
//
// To run an archiver that follows deletions and shares a retention, set Registry, Hold and DeleteStore in [Config], and
// see [Archiver.Retention].
package archiver
