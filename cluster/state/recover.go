package state

import (
	"fmt"
	"hash/crc32"
	"maps"
)

// An epoch must never be reused. So when some nodes cannot be asked for their epochs, the epoch counter jumps
// to the next multiple of epochStep, plus an offset. There are epochSlots offsets, epochSlotSize apart, so
// that nodes that jump independently are likely to get different epochs. The offsets cover only the first
// half of a step, which leaves the second half for later elections.
const (
	epochStep     = 1_000_000
	epochSlotSize = 100
	epochSlots    = epochStep / 2 / epochSlotSize
)

// Beyond returns an epoch far above the highest known one. Unreachable nodes may have advanced further, and
// an epoch must never be reused. The result includes an offset hashed from the node ID, so two nodes that
// independently continue from the same epoch are unlikely to collide.
func Beyond(known uint64, node string) uint64 {
	return nextStep(known) + uint64(crc32.ChecksumIEEE([]byte(node))%epochSlots)*epochSlotSize
}

// nextStep returns the smallest multiple of epochStep that is greater than known.
func nextStep(known uint64) uint64 { return (known/epochStep + 1) * epochStep }

// Began returns the epoch of the oldest retained term, or zero if there is none. A cluster that was
// bootstrapped from its archive has no terms before that bootstrap, whereas a recovered cluster retains its
// history.
func (s *State) Began() uint64 {
	if len(s.History) == 0 {
		return 0
	}
	return s.History[0].Epoch
}

// Recover returns the state in which node self continues alone after the quorum was lost. All other members
// are dropped. The epoch counter jumps far above floor and its current value, to clear any epoch that they
// have reached by elections. The history is retained so that diverged commits are detected on nodes that
// return.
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
	next.Paused = nil                            // a pause could prevent this node's promotion
	if vote := s.ArchiveVoter(); vote.ID != "" { // discard the archive voter, which the dropped nodes may still be using
		next.ArchiveVote = &ArchiveVote{Wanted: vote.Wanted}
	}
	return next, nil
}
