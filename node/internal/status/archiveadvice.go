package status

import (
	"slices"

	"github.com/lsnode/lsnode/node/api"
)

// archiveRemedy is the advice for every problem of the archive.
const archiveRemedy = "see docs/troubleshooting.md"

// stalledArchiveRemedy returns the advice for a destination that is failing or lagging. On a primary, it says whether
// another host could do better. automatic means that this node has --archive-failover.
func stalledArchiveRemedy(st api.Status, automatic bool) string {
	if st.Role != api.RolePrimary {
		return archiveRemedy
	}
	successors := slices.DeleteFunc(slices.Clone(st.Nodes), func(n api.Node) bool {
		return n.Name == st.Node || !n.Alive || n.NoPromote || n.ReadReplica
	})
	able := slices.DeleteFunc(slices.Clone(successors), func(n api.Node) bool {
		return st.Settings != nil && slices.Contains(st.Settings.CannotArchive, n.Name)
	})
	const onlyHere = archiveRemedy + "; if only this host cannot reach the store, "
	switch {
	case len(successors) > 0 && len(able) == 0:
		return "no other host can write to the archive either, so check the store and the access to it, and " + archiveRemedy
	case !slices.ContainsFunc(able, func(n api.Node) bool { return n.Voter }):
		return archiveRemedy
	case !automatic:
		return onlyHere + "run lsnode switchover; --archive-failover does that automatically"
	case st.Paused != nil: // A pause also stops an archive failover.
		return onlyHere + "run lsnode switchover"
	}
	return onlyHere + "the primary role moves automatically"
}
