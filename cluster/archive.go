package cluster

import (
	"context"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/reconfig"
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

// Held returns the recent commits that are stored with the archive voter, the third voter of a two-host
// cluster. A primary stores them there when its follower is unavailable. They may not be archived yet.
//
// Call Held only on the Raft leader. It reads a cache that is outdated on other nodes.
func (c *Cluster) Held() archivevoter.Held { return c.archive.Held() }

// ArchiveVote returns the current status of the archive voter. In a two-host cluster, the archive can act as
// the third voter.
func (c *Cluster) ArchiveVote() ArchiveVote {
	t, err := c.currentTerm()
	return c.archive.Status(err == nil && t.archive.Holds())
}

// AwaitArchive blocks until it is time to write commits to the archive in place of an unresponsive follower. It
// fails unless this node is primary of a two-host cluster that can use the archive as a voter.
//
// A follower may also be responsive but slow. To stop waiting for such a follower and switch to the archive,
// cancel the second context.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive stores this primary's recent commits with the archive voter, the third voter of a two-host
// cluster. The commits then survive a failover even if the follower lacks them. It returns the stored commits.
// A successful write also renews the primary's lease.
//
// If the voter has already granted this primary's lease, HoldInArchive may first pass the stored commits to the
// callback. The callback returns true to skip the write.
func (c *Cluster) HoldInArchive(ctx context.Context, enough func(archivevoter.Held) bool) (archivevoter.Held, error) {
	t, err := c.currentTerm()
	if err != nil {
		return nil, err
	}
	return t.archive.Hold(ctx, enough)
}

// Archive is the node's archive in its role as the third voter of a two-host cluster. Implementations must
// be safe for concurrent use.
type Archive = reconfig.Archive

// ArchiveVote is the status of the archive voter, as this node sees it. In a two-host cluster, the archive can
// act as the third voter.
type ArchiveVote = reconfig.ArchiveStatus
