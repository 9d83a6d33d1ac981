package promote

import (
	"cmp"
	"math"
)

// lastResort is the priority that a node reports while it keeps resigning as primary.
const lastResort = math.MinInt32

// A Merit describes how suitable a node is as primary, so that nodes can be ranked.
//
// A node with a full disk ranks last, because applications cannot write there. It is not ruled out, so the
// cluster has a primary even if all disks are full.
type Merit struct {
	Full     bool // a disk that holds the node's data directory or a database is full
	Behind   int  // number of databases for which the node would have to fetch commits
	Priority int
	// CannotArchive is true if backups are known to stop on the node. It ranks after Behind, and before Priority.
	CannotArchive bool
	// ApplicationFails is true if the node's application is not expected to work. Only Full outweighs it. Elections
	// do not set it.
	ApplicationFails bool
	// OtherRelease is true if the node has another release of the application than the primary. It ranks after
	// CannotArchive, and before Priority. In an election, it can outweigh Behind; see yieldsForRelease.
	OtherRelease bool
}

// Compare returns a positive number if m is the better primary, a negative number if it is the worse one,
// and zero for a tie.
func (m Merit) Compare(other Merit) int {
	switch {
	case m.YieldsTo(other):
		return -1
	case other.YieldsTo(m):
		return 1
	case m.ApplicationFails && !other.ApplicationFails:
		return -1
	case other.ApplicationFails && !m.ApplicationFails:
		return 1
	}
	return cmp.Or(cmp.Compare(other.Behind, m.Behind), cmp.Compare(m.archiveRank(), other.archiveRank()),
		cmp.Compare(m.releaseRank(), other.releaseRank()), cmp.Compare(m.Priority, other.Priority))
}

// releaseRank is higher for a node on which the application's release would stay the same. As in archiveRank, a node that
// keeps resigning does not count.
func (m Merit) releaseRank() int {
	if m.OtherRelease || m.Priority == lastResort {
		return 0
	}
	return 1
}

// archiveRank is higher for a node on which backups continue. They do not on a node that keeps resigning, which would
// otherwise win every election against nodes that cannot archive.
func (m Merit) archiveRank() int {
	if m.CannotArchive || m.Priority == lastResort {
		return 0
	}
	return 1
}

// YieldsTo reports whether m has a full disk while "other" has free space. Free space outweighs priority and
// replication lag when a primary is chosen. Even an operator cannot switch over to a full node while an
// eligible node has free space.
func (m Merit) YieldsTo(other Merit) bool { return m.Full && !other.Full }
