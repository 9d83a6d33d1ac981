package state

import (
	"fmt"
	"hash/crc32"
	"maps"
)

// An epoch must never be reused, but unreachable nodes may have used epochs that are unknown here. When a
// cluster continues without such nodes, its epoch therefore jumps to the next multiple of epochStep, plus an
// offset.
//
// The offset is one of epochSlots values, spaced epochSlotSize apart. Two nodes that jump independently are
// thus likely to get different epochs. Offsets stay below epochStep/2, which leaves room for later elections
// before the next multiple.
const (
	epochStep     = 1_000_000
	epochSlotSize = 100
	epochSlots    = epochStep / 2 / epochSlotSize
)

// Beyond returns an epoch that skips ahead of the highest known one, to the next multiple of epochStep or
// further. Unreachable nodes may have used higher epochs than the known one, and an epoch must never be reused.
// The result includes an offset hashed from the node ID, so two nodes that independently continue from the same
// epoch are unlikely to collide.
func Beyond(known uint64, node string) uint64 {
	return nextStep(known) + uint64(crc32.ChecksumIEEE([]byte(node))%epochSlots)*epochSlotSize
}

// nextStep returns the smallest multiple of epochStep that is greater than known.
func nextStep(known uint64) uint64 { return (known/epochStep + 1) * epochStep }

// Began returns the epoch of the oldest primary in the retained history, or zero if the history is empty.
// Recreating a cluster from its archive starts a new history and so raises this value. "lsnode recover" leaves
// the value unchanged.
func (s *State) Began() uint64 {
	if len(s.History) == 0 {
		return 0
	}
	return s.History[0].Epoch
}

// Recover returns the state in which the node with the ID self continues alone after the quorum was lost. All
// other members are dropped. They may have held further elections, so the epoch jumps ahead of both s.Epoch and
// the floor argument (see [Beyond]). The history is retained, so that diverged commits are detected on nodes
// that return.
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
	next.Nodes = map[string]Node{self: node}
	next.Epoch = Beyond(max(s.Epoch, floor), self)
	next.Recovered, next.Candidate = next.Epoch, ""
	next.recoverRotation()
	// Resume automatic failover, because pausing it could prevent this node's promotion.
	next.Paused = nil
	// If the archive is a third voter, forget its ID and key. The removed members may still be running and
	// using that voter, and two clusters must not share one vote.
	if vote := s.ArchiveVoter(); vote.ID != "" {
		next.ArchiveVote = &ArchiveVote{Wanted: vote.Wanted}
	}
	return next, nil
}
