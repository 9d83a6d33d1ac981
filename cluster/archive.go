package cluster

import (
	"context"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/reconfig"
	"github.com/lsnode/lsnode/cluster/state"
)

// SetArchiveVotes sets whether the archive casts the third vote in a cluster with two voting hosts. The change
// is committed on return. Enabling the vote fails if a member runs a version that does not support it, or if a
// witness (a voter without databases) already has the third vote.
func (c *Cluster) SetArchiveVotes(ctx context.Context, wanted bool) error {
	return c.Propose(ctx, state.Command{SetArchiveVote: &state.SetArchiveVote{Wanted: wanted}})
}

// Held returns the recent commits that the archive holds in its role as the third voter of a two-host cluster.
// These are commits that regular archiving has not uploaded yet. Call Held only on the Raft leader, because
// other nodes have no current copy of the archive's voting state.
func (c *Cluster) Held() archivevoter.Held { return c.archive.Held() }

// ArchiveVote returns the current status of the archive voter, an object store that casts the third vote in a
// two-host cluster.
func (c *Cluster) ArchiveVote() ArchiveVote {
	t, err := c.currentTerm()
	return c.archive.Status(err == nil && t.archive.Holds())
}

// AwaitArchive blocks until this primary must store commits in the archive to reach a quorum, and the archive
// is ready for another write. In a two-host cluster, the archive can act as the third voter. The call fails if
// this node is not primary or cannot use the archive as a voter.
//
// Normally the archive is needed only if the other host does not respond. If that host responds but is slow to
// store commits, the caller can cancel the "urgent" context to use the archive anyway.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive makes this primary's recent commits survive a failover without the help of the other host. It
// stores them in the archive, which acts as the third voter of a two-host cluster. The same write renews the
// lease. It returns the stored commits.
//
// The callback lets the caller avoid a needless write. It receives the commits that are already stored, and
// returns true if they include all that the caller needs.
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

// ArchiveVote is the status of the archive voter (an object store that casts the third vote in a two-host
// cluster), as this node sees it.
type ArchiveVote = reconfig.ArchiveStatus
