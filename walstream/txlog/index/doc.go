// Package index tracks where each database's transactions are in the transaction log. Package txlog updates
// the index for each frame, queries it for read locations, and guards it with its own lock. The index does
// no I/O; package format defines the part that is stored in segment footers.
package index
