// Package dbfile manages the local state of one database: its file, its table of page checksums, and their
// agreement with the node's transaction log. Package database uses it on both followers and primaries. It never
// contacts another node or the archive, and does not know which node is primary.
//
// To fence a file is to make it read-only for applications. To settle a database is to fence its file and bring
// the file and the log into agreement with the cluster's history. A node settles each database before it acts
// as follower or primary:
//
//	Open ──▶ Settle ──▶ fenced, at the end of the log ──▶ ApplyLogged, … (follower)
//	                        │
//	                        └──▶ Unfence ──▶ Resume ──▶ FenceHeld (primary)
//
// A follower then writes the primary's transactions to the file with ApplyLogged. A primary allows writes with
// Unfence, and starts reading commits from the WAL with Resume. When it steps down, it blocks writes again with
// FenceHeld.
//
// [Database.Settle] observes the file, asks package reconcile for the next step, performs it, and observes
// again. [Database.Fence] and the methods that close a database stop writers in the same way. Observations
// have no side effects. To change either, start here:
//
//	                  repairing                              stopping writers
//	observation       observe.go, inspector.go               fence.go, Database.health
//	decision          reconcile.Classify, reconcile.Decide   reconcile.DecideFence
//	steps             steps.go, logged.go, quarantine.go     fence.go, revoked.go, pathhold.go
//	state             [reconcile.State] in memory; record.go and [apply.Record] on disk
//
// Two rules hold whatever path led to them:
//
//   - A primary's page checksums add up to its log's checksum before it accepts a write ([Database.LogAccepted]).
//     Capture checks that again for every sync. A single voter is never fenced, so it logs the difference in
//     [Database.Resume].
//   - A replica that is intact but disagrees with the primary is quarantined before it is repaired
//     ([Database.BeginRepair]).
//
// If a file has data that the cluster lacks, a copy is saved in the quarantine directory before the file is
// changed. An existing file becomes a new database's initial content only if a primary calls [Database.Adopt].
//
// State that does not need the database's content mutex has types of its own: [History] reads the log, [LossWarning]
// reports lost commits, [Modes] sets permissions, [Pacer] slows background reads, [Handover] remembers a switchover, and
// [RunningCapture] publishes the capture. [DiskCheck] finds writes that have failed. [SoleWAL] saves a single voter's
// removed WAL with walRescue, and records the files' state at a stop in stopStamps. [Reclaim] truncates a single voter's WAL
// that leaves no room for the log.
//
// [Location] handles the files by name, and package longread keeps a snapshot readable during an upload.
// The package also provides [Gate], which rejects an old primary's transactions once an election has begun;
// [Progress], which tracks a database's position, state and lag; and [Report], which lists damaged pages.
package dbfile
