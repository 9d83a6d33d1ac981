// Package fanout lets a node archive to several places, each of which can bring everything back
// alone.
//
//	             ┌─▶ archiver.Archiver ─▶ first place
//	transactions ┤
//	             └─▶ archiver.Archiver ─▶ another one
//
// A place waits for nothing of another one: each has its position, its retention and its errors. What
// is asked of "the archive" is done once one of them has done it; what the cluster is told of them goes
// into one record, of which earlier versions know the part of the first place.
package fanout
