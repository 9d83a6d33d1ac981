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
//
// # Runs in a summary
//
// A run is one table's deletions, or one column's updates, in several restore points that are adjacent or at most five
// seconds apart. In a quiet database, adjacent restore points can be hours apart. A row counts once for each restore
// point that changed it. Columns whose runs have the same range and size share one command.
//
// A table's restore points come first, and its runs take about half of its lines. However many tables changed, each
// shows its largest restore point and its largest run. --json lists up to ten restore points under largest, and up to
// ten runs under runs.
package replay
