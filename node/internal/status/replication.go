package status

import (
	"slices"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// Stalled returns the problem of a node on which the replication of the named databases makes no progress.
// It omits databases with an error, because that is already a problem and names the cause.
func Stalled(st api.Status, names []string) []api.Finding {
	if len(names) == 0 || st.Role != api.RoleFollower && st.Role != api.RolePrimary || st.Primary == "" {
		return nil
	}
	fault := "is behind the primary and makes no progress"
	remedy := "check that host's log and disk, and that large packets reach it from the primary (MTU)"
	if st.Role == api.RolePrimary {
		fault, remedy = "has commits that the primary does not capture", "check that host's log and disks; a failover would lose those commits"
	}
	states := map[string]api.Database{}
	for _, db := range st.Databases {
		states[db.Name] = db
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return states[name].Error != "" })
	f := findings{node: st.Node}
	if len(names) > 0 {
		f.add(health.KindDatabase, true, remedy, "replication has stalled on %s: %s %s%s",
			st.Node, names[0], fault, when(len(names) > 1, " (%d databases are affected)", len(names)))
	}
	return f.all
}

// announced returns the faults that another voter has announced by gossip. They lower the number of hosts that may
// fail, so they count even if that voter's version does not report them as problems.
func announced(n api.Node) []api.Finding {
	f := findings{node: n.Name}
	if n.DiskFull {
		f.add(health.KindDisk, true, "free some space there", "a disk is full on the voter %s, so a failover may not be possible", n.Name)
	}
	if n.Problem != "" {
		f.add(health.KindDatabase, true, "run lsnode status there for the cause", "replication fails on the voter %s", n.Name)
	}
	return f.all
}
