package cluster

import (
	"context"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/reconfig"
	"github.com/lsnode/lsnode/cluster/state"
)

// SetArchiveVotes sets whether the archive is the third voter when two hosts vote. The change is committed
// on return. Every member must run a version that supports the archive voter.
func (c *Cluster) SetArchiveVotes(ctx context.Context, wanted bool) error {
	return c.Propose(ctx, state.Command{SetArchiveVote: &state.SetArchiveVote{Wanted: wanted}})
}

// Held returns the commits that are stored in the archive voter's record. The result is meaningful only
// while this node is the Raft leader. A candidate needs it when a target passed to [Data.Advance] names the
// archive voter as the source of missing commits.
func (c *Cluster) Held() archivevoter.Held { return c.archive.Held() }

// ArchiveVote returns the current status of the archive voter.
func (c *Cluster) ArchiveVote() ArchiveVote {
	t, err := c.currentTerm()
	return c.archive.Status(err == nil && t.archive.Holds())
}

// AwaitArchive blocks until this primary needs the archive as a voter to acknowledge commits, and the
// object store is ready for another write. The archive is needed when no other host responds, or when the
// context named urgent is done. The caller cancels that context if a host responds but does not accept the
// shipped commits. AwaitArchive fails if this node is not primary or cannot use the archive voter.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive stores the commits that [Archive.Held] returns in the archive voter's record, and renews
// the lease in the same write. It skips the write if the record already has this primary's lease and the
// callback named enough accepts the commits in it. It returns the commits in the record. Every later
// primary will have them.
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

// ArchiveVote is this node's view of the archive voter's status.
type ArchiveVote = reconfig.ArchiveStatus
