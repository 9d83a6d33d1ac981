// Package reconfig changes the cluster's voters and members during a primary's term. It makes one change at a
// time, only while the lease is held, and only if every quorum of the new voters has the acknowledged commits.
// Package cluster calls it on the primary.
//
// When two hosts vote, the archive can be the third voter (package archivevoter). This archive voter has no
// process. Its state is an object in the archive, called its record, which the hosts read and write. Through an
// [ArchiveVoter], a node acts for that voter in elections. Through an [ArchiveSession], the primary adds or
// removes the voter. While the other host is unavailable, the session also renews the primary's lease by
// writing to the record.
//
// The package does not admit nodes or choose the primary. It does not interpret the commits that are stored in
// the record; the node's [Archive] provides them.
package reconfig
