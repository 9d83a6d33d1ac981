// Package reconfig changes the cluster's voters and members during a primary's term. It makes one change at a
// time, only while the lease is held, and only if every quorum of the new voters has the acknowledged commits.
// Package cluster calls it on the primary.
//
// A two-host cluster can simulate a third voter, so that it survives the failure of either host (package
// archivevoter). This archive voter has no process. Its state is an object in the archive, called its record,
// which both hosts read and write. While the follower is unavailable, the primary reaches a quorum by writing
// its lease and its recent commits to the record.
//
// An [ArchiveVoter] gives a node access to the record, for example during elections. An [ArchiveSession] lets
// the primary add the archive voter, remove it, and renew the lease with it.
//
// The package does not admit nodes or choose the primary. It treats the commits in the record as opaque data,
// which the node's [Archive] supplies.
package reconfig
