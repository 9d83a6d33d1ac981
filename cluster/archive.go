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

// Cluster.Held returns the commits in the archive voter's record. That record is an object in the archive's
// store, and acts as the third voter of a two-host cluster. A primary saves recent commits there if its
// follower is unavailable, independently of regular archiving.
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
// unresponsive. AwaitArchive blocks until this primary needs to use the archive in that way. It fails if this
// node is not primary, or if the archive cannot vote.
//
// To use the archive although the follower is merely slow, cancel the context named urgent.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive stores this primary's recent commits with the archive voter, the third voter of a two-host
// cluster. The commits then survive a failover even if the follower lacks them. A successful write also renews
// the primary's lease. The result is all commits that the voter now holds.
//
// To avoid a needless write, HoldInArchive may first call enough() with the commits that the voter already
// holds. If the callback returns true, the write is skipped.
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
