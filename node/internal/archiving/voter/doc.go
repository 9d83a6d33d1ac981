// Package voter implements a node's side of using the archive as the third voter of a two-host cluster.
//
// While one host is down, the archive's object store takes its place in the quorum. The primary writes recent
// commits there, separately from the backups, and the next primary can fetch them.
//
// Package voterlog stores those commits. The voting protocol itself is in cluster/archivevoter.
package voter
