// Package voterlog is what the archive voter holds of databases: the transactions that a
// primary has logged and the archive may lack, as the log has them. With two hosts, of
// which one is left, a sync means this host and that.
//
//	log ── Maker.Prepare ──▶ parts ── Maker.Held ──▶ the voter's record (cluster/archivevoter)
//	                                                     │
//	log of the successor ◀── pull ◀── Source ◀───────────┤   and the archive's snapshot below it
//	a restore without hosts ◀── Extended ◀── Restoring ◀─┘   as more segments of the archive
//
// Small parts stand in the record itself, larger ones in objects beside it that it names.
// Those that the archive has are kept for a while: by them a host that was away for
// moments catches up without reading the whole database.
//
// Where the log does not go back to what the archive has, a tail begins with the whole
// database. To wait for the archive would be to wait for ever: it gets only what a majority
// has, and with one host left that takes the voter.
//
// All of it is sealed with the voter's key, and what the archive lacks once more with one
// that is derived from it and lies in the archive, encrypted as that is.
//
// What it does not do: decide when the voter is asked, or change a database.
package voterlog
