package catalog

import (
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
)

// MaxDatabases is the supported number of databases in a cluster. Unregistered ones count until they are deleted, because
// the history and the logs retain their positions. The tightest limits are the RPC frames that carry a node's status
// and an election's history. Both leave room for the few by which concurrent adoptions can exceed the maximum.
const MaxDatabases = 5000

// CheckRoom returns an error if the named database would be one too many.
func CheckRoom(s *state.State, name string) error {
	if len(s.Databases)+len(s.Unregistered) < MaxDatabases || s.IsRegistered(name) || s.IsUnregistered(name) {
		return nil
	}
	return fmt.Errorf("add database %s: the cluster has reached the maximum of %d databases, including unregistered ones; "+
		"delete some with lsnode unregister --delete, or use another cluster", name, MaxDatabases)
}
