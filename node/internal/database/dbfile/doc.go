// Package dbfile manages the local state of one database: its file, its checksum table, and their agreement
// with the node's log. Package database uses it on both followers and primaries. It never contacts another
// node or the archive, and does not know which node is primary.
//
//	Open ──▶ Settle ──▶ fenced, at the end of the log ──▶ ApplyLogged, …   (follower)
//	                        │
//	                        └──▶ Unfence ──▶ Resume ──▶ FenceHeld          (primary)
//
// To settle a database is to fence it and bring its file, its log and the cluster's timeline into
// agreement. [Database.Settle] observes the file, asks package reconcile for the next step, performs it,
// and observes again. To change how a file is repaired, start here:
//
//	observation       observe.go
//	decision          reconcile.Classify, reconcile.Decide
//	steps             steps.go, logged.go (repair from the log), quarantine.go
//	persistent state  record.go and [apply.Record]
//
// Data that a file has and the cluster lacks is quarantined before the file is changed. An unknown file
// becomes a database's initial state only if a primary adopts it ([Database.Adopt]).
//
// The package also provides [Gate], which rejects transactions from epochs below the one promised to a
// candidate; [Progress], which tracks a database's position, state and lag; and [Report], which lists
// damaged pages.
package dbfile
