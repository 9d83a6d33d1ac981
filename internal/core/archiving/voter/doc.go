// Package voter implements a node's side of using the archive as the third voter of a two-host cluster.
//
// While one host is down, the archive's object store takes its place in the quorum. In that role the store is
// called the archive voter. The primary writes commits there before they are archived, and the next primary can
// fetch them.
//
// Package voterlog stores those commits. The voting protocol itself is in cluster/archivevoter.
package voter
