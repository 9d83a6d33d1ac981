// Package fanout archives to several destinations, each of which is sufficient for a full restore.
//
//	             ┌─▶ archiver.Archiver ─▶ first destination
//	transactions ┤
//	             └─▶ archiver.Archiver ─▶ another destination
//
// Destinations do not wait for each other: each has its own position, retention and errors. [Archiver.Flush]
// and [Archiver.Snapshot] succeed as soon as one destination is done. The progress of all destinations is
// stored in one record per database in the replicated state. Earlier lsnode versions read only the first
// destination's part of that record.
package fanout
