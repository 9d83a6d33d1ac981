// Package restore rebuilds databases from an lsnode archive or from a Litestream v0.5 replica.
//
// An archive stores two kinds of objects. A snapshot holds the entire database. A segment holds the pages that
// a range of transactions changed. Objects are applied whole, so a restore can stop only at a transaction where
// one ends. Such a transaction is called a boundary.
//
// A restore has three steps. A [Source] lists the archive's objects. A [Plan] then selects a full copy of the
// database, called the base, and the fewest segments that lead from there to the target. Finally, the selected
// objects are downloaded in parallel and written to the database file. [Source.List] and [Source.Check] report
// on an archive for operators.
//
//	Source: folders, newest first ─▶ Plan (pure) ─▶ Write, File ─▶ database
//	        manifest, LIST           base, then     parallel GETs
//	                                 the fewest segments
//	        ─▶ List, Check: reports for operators
//
// The objects are stored in one folder per epoch. Each folder's manifest names its parent epoch and the branch
// point, the last transaction to read from the parent's folder. A restore starts at the newest folder and
// follows this chain of parents back to the newest suitable snapshot. It ignores a parent's objects that end
// after the branch point, such as late uploads by a deposed primary. A folder without a parent hides nothing: it is
// skipped until it has data, and earlier targets are looked up in the folders that precede it.
//
// Only the newest version of each page is needed, so the objects are read from newest to oldest. Every page is
// written once, at its offset, and its older versions are skipped. One goroutine selects the pages. Parallel
// workers download, check and decompress them in chunks. This needs two bits of memory per page and about 3 MiB
// per worker.
//
//	objects, newest first ─▶ prefetch ─▶ select pages ─▶ chunks ─▶ workers: GET, check,
//	                                     (one goroutine)           uncompress, write
//
// Invariants:
//   - Every object of a plan is read in full, even if none of its pages is needed, and must match its embedded
//     checksum.
//   - An lsnode archive has further checksums in the object metadata. Each object must match the checksum of
//     its bytes, and adjacent objects must agree on the database checksum between them. The result must match
//     the checksum recorded with the last object. These checks are skipped if the archive was copied without
//     its metadata.
//   - Missing transactions are an error and never silently yield an earlier state. It is also an error to
//     request a time for which transactions are missing, or a transaction that is not a boundary. In those two
//     cases, the caller can ask for the nearest earlier point instead.
//   - The end of the archive is not marked, because that would cost another write per segment. An archive that
//     lost only its newest objects looks as it did before they were written. List and a restore report where it
//     ends, and the primary detects the loss when it next checks the archive.
//   - The target path holds either nothing, the previous file, or the complete and durable database.
//
// This package never writes to an archive.
//
// To find deleted and earlier databases of one name in an archive, use [Source.Incarnations] and [Target.Incarnation];
// layout.Mark is the stored record.
package restore
