package member

import (
	"slices"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/state"
)

// Voters returns the IDs of the voters in the newest Raft configuration, committed or not.
func (m *Member) Voters() []string { return slices.Clone(m.Raft.Voters()) }

// IsVoter reports whether a node is a voter.
func (m *Member) IsVoter(node string) bool { return slices.Contains(m.Voters(), node) }

// SoleVoter reports whether this node is the only voter. No other node can then be promoted, so the databases
// are not fenced when this node's term as primary ends: they stay writable.
func (m *Member) SoleVoter() bool {
	voters := m.Voters()
	return len(voters) == 1 && voters[0] == m.Self()
}

// Leader returns the ID of Raft's leader as far as this node knows, or "".
func (m *Member) Leader() string { return m.Raft.Leader() }

// VotingHosts returns the IDs of the voters that are nodes. It omits the archive, which can be the third voter
// of a two-host cluster.
func (m *Member) VotingHosts() []string { return slices.DeleteFunc(m.Voters(), archivevoter.Is) }

// ArchiveVoter returns the Raft ID of the third voter that a two-host cluster emulates in its archive, or "" if
// there is no such voter.
func (m *Member) ArchiveVoter() string {
	voters := m.Raft.Voters()
	if i := slices.IndexFunc(voters, archivevoter.Is); i >= 0 {
		return voters[i]
	}
	return ""
}

// Dropped reports whether "lsnode recover" removed the given node, and the local Raft state does not show it as
// rejoined.
//
// That command builds a new cluster from one surviving node. A removed node may still lead the original
// cluster, so it must not be accepted as Raft leader.
func (m *Member) Dropped(id string) bool {
	_, dropped := m.State().Dropped[id]
	return dropped
}

// The Confirm method sets r as the target for this node's copy of the Raft state. Once the copy reaches the
// epochs in r, [Member.Current] reports it as up to date.
//
// Pass a value obtained since this process started, for example from the Raft leader. An older value could make
// a stale copy appear up to date.
func (m *Member) Confirm(r Progress) {
	m.mu.Lock()
	m.confirmed = &r
	m.mu.Unlock()
	m.changed.Notify()
}

// Current returns this node's copy of the Raft state, and reports whether the copy has caught up with the
// cluster since this process started.
//
// Do not use the copy to validate commits until it has caught up. A stale copy may lack the latest primaries,
// so their valid commits would appear to have been lost in a failover.
func (m *Member) Current() (*state.State, bool) {
	m.mu.Lock()
	least := m.confirmed
	m.mu.Unlock()
	s := m.State()
	return s, least != nil && s.Epoch >= least.Epoch && s.Primary.Epoch >= least.Primary
}

// VotersBut returns the IDs of the given members that are voters, omitting the member with the given ID.
func VotersBut(members []consensus.Member, id string) []string {
	var out []string
	for _, other := range members {
		if other.Voter && other.ID != id {
			out = append(out, other.ID)
		}
	}
	return out
}

// Progress measures how far the Raft leader's replicated state has advanced. A node compares it with its own
// copy of the state to see whether it has caught up.
type Progress struct {
	Epoch   uint64 `json:"epoch"`   // highest epoch allocated so far, whether or not it got a primary
	Primary uint64 `json:"primary"` // epoch of the newest primary
}
