package state

import (
	"fmt"
	"hash/crc32"
	"maps"
)

// A recovered cluster must not reuse an epoch, but unreachable nodes may have held elections that it never saw.
// For a wide safety margin, the cluster skips ahead to the next multiple of epochStep.
//
// Two nodes that recover independently should get different epochs, so each node also adds an offset. A hash of
// its ID selects one of epochSlots offsets, spaced epochSlotSize apart. Offsets stay below epochStep/2, to
// leave room for later elections.
const (
	epochStep     = 1_000_000
	epochSlotSize = 100
	epochSlots    = epochStep / 2 / epochSlotSize
)

// The Beyond function picks a starting epoch for a recovered or restored cluster. It skips ahead of the given
// epoch, because unreachable nodes may have held more elections. It also adds an offset derived from the node
// ID, so that independent recoveries rarely pick the same epoch.
func Beyond(known uint64, node string) uint64 {
	return nextStep(known) + uint64(crc32.ChecksumIEEE([]byte(node))%epochSlots)*epochSlotSize
}

// nextStep returns the smallest multiple of epochStep that is greater than known.
func nextStep(known uint64) uint64 { return (known/epochStep + 1) * epochStep }

// The Began method returns the epoch of the cluster's first primary, or zero if there has been none. It tells a
// cluster restored from the archive from the original, because the restored cluster starts at a much higher epoch.
// Neither "lsnode recover" nor trimming the history changes it.
//
// In a state written by an older binary, the oldest epoch in s.History stands in until the next promotion.
func (s *State) Began() uint64 {
	if s.FirstEpoch > 0 || len(s.History) == 0 {
		return s.FirstEpoch
	}
	return s.History[0].Epoch
}

// Recover returns a state in which the given node is the only member, for use after the quorum is lost.
//
// The epoch jumps past both s.Epoch and the given minimum, because the removed members may have held further
// elections. The list of past primaries is kept, so that diverged commits are detected if those members return.
func (s *State) Recover(self string, floor uint64) (*State, error) {
	node, ok := s.Nodes[self]
	if !ok {
		return nil, fmt.Errorf("recover cluster: %w: %s is not a member according to its own cluster state", ErrUnknownNode, self)
	}
	next := s.clone()
	if next.Dropped == nil {
		next.Dropped = map[string]Node{}
	}
	maps.Copy(next.Dropped, s.Nodes)
	delete(next.Dropped, self)
	// Ephemeral replicas join again without a notice, and most would never return to clear their entries.
	maps.DeleteFunc(next.Dropped, func(_ string, n Node) bool { return n.Ephemeral })
	next.Nodes = map[string]Node{self: node}
	next.Epoch = Beyond(max(s.Epoch, floor), self)
	next.Recovered, next.Candidate = next.Epoch, ""
	next.recoverRotation()
	// Resume automatic failover, because pausing it could prevent this node's promotion.
	next.Paused = nil
	// This node may be a copy of a host, in a rehearsal. With the old account, the original cluster would pass its checks and
	// challenges, and the copy would order certificates.
	next.HTTPS.Account = Account{}
	// The recovery gives up the confirmed writes that this node lacks. No late command can follow it, so even the record's
	// serial number can go, and the state no longer needs that record's feature level.
	next.OneCopy = nil
	// The cluster may have an archive voter, a tie-breaking vote kept in object storage. Forget that voter's ID
	// and key. The removed members may still be running and using the voter, and the recovered cluster must not
	// share a vote with them.
	if vote := s.ArchiveVoter(); vote.ID != "" {
		next.ArchiveVote = &ArchiveVote{Wanted: vote.Wanted}
	}
	return next, nil
}
