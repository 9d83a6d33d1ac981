// Package voter implements a node's side of using the archive as the third voter of a two-host cluster.
// While one host is down, the primary stores its unarchived commits with the voter (see package voterlog),
// and a candidate fetches them from there. The package also reports the voter's status. The voting protocol
// itself is in cluster/archivevoter.
package voter
