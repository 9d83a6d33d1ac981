// Package reconfig changes the cluster's voters and members during a primary's term. It makes one change at
// a time, only while the lease is held, and only if every quorum of the new voters has the acknowledged
// commits. Package cluster calls it on the primary.
//
// When two hosts vote, the archive can be the third voter (package archivevoter). An [ArchiveVoter] is a
// node's handle on that voter, through which the node acts on the voter's behalf in elections. An
// [ArchiveSession] is a primary's use of the voter in one term: it renews the lease in the voter's record
// while the other host is unavailable, and adds or removes the voter.
//
// The package does not admit nodes or choose the primary. It does not interpret the commits in the archive
// voter's record, which the node's [Archive] provides.
package reconfig
