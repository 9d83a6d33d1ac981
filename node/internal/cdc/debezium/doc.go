// Package debezium encodes row changes as JSON in Debezium's envelope format.
//
// The encoding is deterministic. It does not depend on the node or on the time of encoding, so every node
// produces the same bytes for the same change.
package debezium
