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

// Held returns the unarchived commits that the archive voter stores. The result is meaningful only while this
// node is the Raft leader. A candidate for primary fetches from it, in [Data.Advance], the commits that it
// lacks. A primary uses it to learn which commits the archive voter already has.
func (c *Cluster) Held() archivevoter.Held { return c.archive.Held() }

// ArchiveVote returns the current status of the archive voter.
func (c *Cluster) ArchiveVote() ArchiveVote {
	t, err := c.currentTerm()
	return c.archive.Status(err == nil && t.archive.Holds())
}

// AwaitArchive blocks until this primary needs the archive voter to acknowledge commits, and the object store
// is ready for another write. It fails if this node is not primary or cannot use the archive voter.
//
// The archive voter is needed when no other host responds, or when the urgent context is done. The caller
// cancels urgent if another host responds but does not accept the commits sent to it.
func (c *Cluster) AwaitArchive(ctx, urgent context.Context) error {
	t, err := c.currentTerm()
	if err != nil {
		return err
	}
	return t.archive.AwaitNeeded(ctx, urgent)
}

// HoldInArchive stores this primary's unarchived commits ([Archive.Held]) in the archive voter's record, and
// renews the lease in the same write. It returns the commits in the record, which every later primary will
// have.
//
// The write is skipped if the record already has this primary's lease and the enough callback returns true
// for the commits in the record.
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
