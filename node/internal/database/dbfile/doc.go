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
// again. To change how a file is repaired, start here:
//
//	observation       observe.go
//	decision          reconcile.Classify, reconcile.Decide
//	steps             steps.go, logged.go (repair from the log), quarantine.go
//	persistent state  record.go and [apply.Record]
//
// If a file has data that the cluster lacks, a copy is saved in the quarantine directory before the file is
// changed. An existing file becomes a new database's initial content only if a primary calls [Database.Adopt].
//
// The package also provides [Gate], which rejects an old primary's transactions once an election has begun;
// [Progress], which tracks a database's position, state and lag; and [Report], which lists damaged pages.
package dbfile
