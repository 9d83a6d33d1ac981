package member

import (
	"slices"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/state"
)

// Voters returns the IDs of the voters in the newest configuration, committed or
// not.
func (m *Member) Voters() []string { return slices.Clone(m.Raft.Voters()) }

// IsVoter reports whether a node is a voter.
func (m *Member) IsVoter(node string) bool { return slices.Contains(m.Voters(), node) }

// SoleVoter reports whether this node is the only voter. No other node can then be promoted, and this
// node's databases are not fenced when its term ends.
func (m *Member) SoleVoter() bool {
	voters := m.Voters()
	return len(voters) == 1 && voters[0] == m.Self()
}

// Leader returns the ID of Raft's leader as far as this node knows, or "".
func (m *Member) Leader() string { return m.Raft.Leader() }

// VotingHosts returns the IDs of the voters, without the archive voter.
func (m *Member) VotingHosts() []string { return slices.DeleteFunc(m.Voters(), archivevoter.Is) }

// ArchiveVoter returns the ID of the archive voter, or "" if the archive does not vote.
func (m *Member) ArchiveVoter() string {
	voters := m.Raft.Voters()
	if i := slices.IndexFunc(voters, archivevoter.Is); i >= 0 {
		return voters[i]
	}
	return ""
}

// Dropped reports whether a quorum-loss recovery excluded the given node, and the local state does not show
// that it has rejoined. Such a node could still be the leader of the old cluster and make this node its
// follower; see rejectsRaft.
func (m *Member) Dropped(id string) bool {
	_, dropped := m.State().Dropped[id]
	return dropped
}

// Confirm records epochs that the cluster is known to have reached, as observed after this process started.
// [Member.Current] reports the local state as up to date once it has reached them.
func (m *Member) Confirm(r Progress) {
	m.mu.Lock()
	m.confirmed = &r
	m.mu.Unlock()
	m.changed.Notify()
}

// Current returns the replicated state, and reports whether it is up to date, meaning that it has reached the
// epochs passed to [Member.Confirm]. Until then Raft may still be replaying its log. The history of primaries
// is then incomplete, which would make this node's newest transactions appear diverged.
func (m *Member) Current() (*state.State, bool) {
	m.mu.Lock()
	least := m.confirmed
	m.mu.Unlock()
	s := m.State()
	return s, least != nil && s.Epoch >= least.Epoch && s.Primary.Epoch >= least.Primary
}

// VotersBut returns the IDs of the voters among members, except id.
func VotersBut(members []consensus.Member, id string) []string {
	var out []string
	for _, other := range members {
		if other.Voter && other.ID != id {
			out = append(out, other.ID)
		}
	}
	return out
}

// Progress summarizes how far the leader's state has advanced.
type Progress struct {
	Epoch   uint64 `json:"epoch"`   // the epoch counter
	Primary uint64 `json:"primary"` // epoch of the newest primary
}
