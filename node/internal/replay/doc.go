// Package replay reads a database's history from its archive as row changes. It restores the database once, and then
// applies one restore point after another.
//
//	Timeline: the finest ─▶ prefetch ─▶ Player: writes the pages, ─▶ rows.Tracker ─▶ events ─▶ Summary
//	restore points                      and saves the old ones
//
// A [Comparison] reports only the net difference between two states, and needs no history between them.
//
// The database's checksum is verified at every restore point for which the archive records one, before any of that
// point's rows is reported. The package never writes to an archive, and needs no SQLite library.
package replay
