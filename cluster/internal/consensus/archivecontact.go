package consensus

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// archiveContact lets the leader start Raft's requests to the archive voter before its quorum depends on them.
type archiveContact struct {
	wanted    atomic.Int32    // the membership changes in progress that need the archive voter
	responded notify.Notifier // signals each response of the archive voter to Raft
}

// revokeVote runs a membership change after which the given node does not vote.
//
// Raft has no contact with the archive voter while the other host works. It counts a new configuration immediately, so
// its next check of the quorum would depose a leader that is left with the archive alone. In that case, revokeVote first
// waits for a response from the archive.
func (c *Consensus) revokeVote(ctx context.Context, what, nodeID string, begin func() raft.Future) error {
	if leavesOnlyArchive(c.Voters(), c.config.Mux.NodeID(), nodeID) {
		contact := &c.archive.contact
		responded := contact.responded.Next()
		contact.wanted.Add(1)
		defer contact.wanted.Add(-1)
		select {
		case <-responded:
		case <-ctx.Done():
			return fmt.Errorf("%s %s: wait for the archive's vote: %w", what, nodeID, ctx.Err())
		}
	}
	return c.changeMembership(ctx, what, nodeID, begin)
}

// leavesOnlyArchive reports whether the archive is the only other voter once the revoked node has lost its vote.
func leavesOnlyArchive(voters []string, self, revoked string) bool {
	others := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return id == self || id == revoked })
	return slices.Contains(voters, revoked) && len(others) == 1 && archivevoter.Is(others[0])
}
