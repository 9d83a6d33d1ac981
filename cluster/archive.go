package cluster

import (
	"context"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/reconfig"
	"github.com/lsnode/lsnode/cluster/state"
)

// SetArchiveVotes enables or disables the use of the archive as a tiebreaker between two hosts. The hosts then
// compete for a third vote by writing to an object in the archive.
//
// The change is committed on return. Enabling fails if a member is too old to support the feature, or if the
// cluster already has a witness node as its tiebreaker.
func (c *Cluster) SetArchiveVotes(ctx context.Context, wanted bool) error {
	return c.Propose(ctx, state.Command{SetArchiveVote: &state.SetArchiveVote{Wanted: wanted}})
}

// The Held method returns the recent commits that a primary has saved in object storage while its follower was
// unavailable. They are part of the archive voter's record, and separate from regular archiving.
//
// Call this method only on the Raft leader. It reads a cache that is outdated on other nodes.
func (c *Cluster) Held() archivevoter.Held { return c.archive.Held() }

// ArchiveVote returns the current status of the archive voter. In a two-host cluster, the archive can act as
// the third voter.
func (c *Cluster) ArchiveVote() ArchiveVote {
	t, err := c.currentTerm()
	return c.archive.Status(err == nil && t.archive.Holds())
}

// In a two-host cluster, the archive can act as a third voter and store commits while the follower is
// unresponsive. AwaitArchive blocks until this primary needs that fallback. Canceling the urgent context forces
// the fallback for a follower that is merely slow.
//
// AwaitArchive fails if this node is not primary, or if the archive cannot vote.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive saves this primary's recent commits in the archive, so that they survive a failover even if the
// follower lacks them. The same write stores a renewal of the primary's lease. The result is all commits in the
// archive voter's record.
//
// HoldInArchive may first pass the commits already saved to the callback. If the callback returns true, nothing
// is written.
func (c *Cluster) HoldInArchive(ctx context.Context, enough func(archivevoter.Held) bool) (archivevoter.Held, error) {
	t, err := c.currentTerm()
	if err != nil {
		return nil, err
	}
	return t.archive.Hold(ctx, enough)
}

// Archive lets a two-host cluster use its archive as a third voter, the archive voter. That voter has no
// process: the hosts keep its state in one record in the object store. Implementations must be safe for
// concurrent use.
type Archive = reconfig.Archive

// ArchiveVote is the status of the archive voter, as this node sees it. In a two-host cluster, the archive can
// act as the third voter.
type ArchiveVote = reconfig.ArchiveStatus
