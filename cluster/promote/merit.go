package promote

import "cmp"

// Merit ranks a node that is eligible to be primary. Elections, candidates and switchovers all use it.
//
// A node whose disk is full ranks below every node that has free space, because applications cannot write
// there. It stays eligible, so a cluster whose disks are all full still has a primary.
type Merit struct {
	Full     bool // a disk that holds the node's data directory or a database is full
	Behind   int  // number of databases for which the node would have to fetch commits
	Priority int
}

// Compare returns a positive number if m is the better primary, a negative number if it is the worse one,
// and zero for a tie.
func (m Merit) Compare(other Merit) int {
	switch {
	case m.YieldsTo(other):
		return -1
	case other.YieldsTo(m):
		return 1
	}
	return cmp.Or(cmp.Compare(other.Behind, m.Behind), cmp.Compare(m.Priority, other.Priority))
}

// YieldsTo reports whether m's disk is full while the other node has free space. The other node is then the
// better primary, regardless of priority or replication lag. If the other node is eligible, even an operator's
// switchover to m is rejected.
func (m Merit) YieldsTo(other Merit) bool { return m.Full && !other.Full }
