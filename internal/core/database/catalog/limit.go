package catalog

import (
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
)

// MaxDatabases is the supported number of databases in a cluster. Unregistered ones count until they are deleted, because
// the history and the logs retain their positions. The tightest limits are the RPC frames that carry a node's status
// and an election's history. Both leave room for the few by which concurrent adoptions can exceed the maximum.
const MaxDatabases = 5000

// MaxDeletedNames limits the names of deleted databases, which the cluster state retains permanently. They then take at
// most half of the largest Raft snapshot that a node loads.
const MaxDeletedNames = 500_000

// CheckRoom returns an error if the named database would be one too many.
func CheckRoom(s *state.State, name string) error {
	_, reused := s.Deleted[name]
	switch {
	case s.IsRegistered(name), s.IsUnregistered(name):
		return nil
	case len(s.Deleted) >= MaxDeletedNames && !reused:
		return fmt.Errorf("add database %s: the cluster has reached the maximum of %d deleted names; "+
			"reuse one of them, or use another cluster", name, MaxDeletedNames)
	case len(s.Databases)+len(s.Unregistered) < MaxDatabases:
		return nil
	}
	return fmt.Errorf("add database %s: the cluster has reached the maximum of %d databases, including unregistered ones; "+
		"delete some with lsnode unregister --delete, or use another cluster", name, MaxDatabases)
}
