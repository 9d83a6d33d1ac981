// Package recovery reads the membership state of a stopped node, and can make that node continue alone after a
// quorum of voters is permanently lost. The lsnode recover command uses it through package cluster.
// [Recovery.GoOnAlone] changes only the Raft state in the data directory. The operator, not this package,
// decides whether to recover.
package recovery
