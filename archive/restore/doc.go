// Package restore rebuilds databases from an lsnode archive or from a Litestream v0.5 replica.
//
//	Source: folders, newest first ─▶ Plan (pure) ─▶ Write, File ─▶ database
//	        manifest, LIST           base, then     parallel GETs
//	                                 the fewest segments
//	        ─▶ List, Check: reports for operators
//
// A restore uses the chain of folders: the newest epoch's folder, the parent that its manifest names, and
// so on. In a parent, only objects that end at or before the branch point count, so anything that a deposed
// primary added later is ignored. Parents are read only as far back as the newest suitable snapshot. A
// boundary is a transaction at which an object ends, and a base is an object that holds the entire
// database.
//
// A plan is executed from its newest object back to its base. In that order, each object claims the pages
// in its index that no newer object has. Every page is therefore written once, at its offset, by one of the
// parallel workers. This needs two bits per page and about 3 MiB per unit of Parallelism.
//
//	objects, newest first ─▶ prefetch ─▶ claim, in order ─▶ chunks ─▶ workers: GET, check,
//	                                     (one goroutine)              uncompress, write
//
// Invariants:
//   - Every object of a plan is read in full, even if none of its pages is needed, and must match its
//     embedded checksum. In an lsnode archive it must also match the checksum of its bytes, adjacent
//     objects must agree on the database checksum between them, and the result must match the checksum
//     recorded with the last object. If the archive was copied without object metadata, only the embedded
//     checksums are verified.
//   - A gap is an error and never silently yields an earlier state. The same holds for a time within a gap
//     and for a transaction that is not a boundary, unless the caller asks for the nearest earlier point.
//   - The end of the archive is not marked, because that would cost another write per segment. An archive
//     that lost only its newest objects looks as it did before they were written. List and a restore report
//     where it ends, and the primary detects the loss in its next restorability check.
//   - The target path holds either nothing, the previous file, or the complete and durable database.
//
// This package never writes to an archive.
package restore
