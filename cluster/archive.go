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

// Held returns the not yet archived commits that are stored with the archive voter (an object store that casts
// the third vote). The result is meaningful only while this node is the Raft leader. A candidate for primary
// uses the result to fetch commits that it lacks. A primary uses the result to learn which commits the archive
// voter already has.
func (c *Cluster) Held() archivevoter.Held { return c.archive.Held() }

// ArchiveVote returns the current status of the archive voter, an object store that casts the third vote in a
// two-host cluster.
func (c *Cluster) ArchiveVote() ArchiveVote {
	t, err := c.currentTerm()
	return c.archive.Status(err == nil && t.archive.Holds())
}

// AwaitArchive blocks until this primary needs the archive voter (an object store that casts the third vote) to
// acknowledge commits. It also waits until the store is ready for another write. It fails if this node is not
// primary or cannot use the archive voter.
//
// The archive voter is needed when no other host responds. It is also needed once the second context argument
// is done. The caller uses that context as a deadline for a host that responds but is slow to store commits.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive stores this primary's not yet archived commits with the archive voter (an object store that
// casts the third vote). The same write renews the lease. HoldInArchive returns the commits that the voter then
// holds. Every later primary will have those commits.
//
// The callback reports whether the commits that the voter already holds are sufficient. If they are, and the
// voter has already granted this primary's lease, the write is skipped.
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
