// Package debezium encodes row changes in Debezium's JSON format without schemas.
//
// The encoding is deterministic. It does not depend on the node or on the time of encoding, so every node
// produces the same bytes for the same change.
package debezium
