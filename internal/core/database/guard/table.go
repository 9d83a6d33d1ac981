package guard

import (
	"time"

	"github.com/lsnode/lsnode/cluster"
)

// Database identifies a database that applications may write to.
type Database struct {
	Name string `json:"name"`
	Path string `json:"path"`
	// Locked is set if the node is holding the database's write lock to block writers. This is the fallback
	// when the node cannot mark the file read-only, typically because the disk is full.
	Locked bool `json:"locked,omitempty"`
}

// A table holds the node's timing settings, voters and writable databases, which rarely change. The node passes
// it to the guard, the process that enforces the lease. It is stored as JSON, after the first 4096 bytes of
// their shared memory file.
type table struct {
	Node   string        `json:"node"` // node ID
	Margin time.Duration `json:"margin"`
	Lease  time.Duration `json:"lease"`
	// Voters lists the voters besides this node. Telling them that writes have stopped here speeds up a
	// failover.
	Voters []cluster.Peer `json:"voters"`
	// Databases lists the databases that applications can write to, or that may be about to become writable.
	Databases []Database `json:"databases"`
}
