// Package index tracks where each database's transactions are in the transaction log. Package txlog updates the
// index as the log changes, queries it for read locations, and guards it with its own lock. The index does no
// I/O; package format defines the part that is stored at the end of each full segment file.
package index
