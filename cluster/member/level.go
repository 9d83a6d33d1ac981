package member

import (
	"time"

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/lease"
)

// Timing returns the timing in force on this node. That is the configured timing if it is fixed, and
// otherwise the timing of the cluster's current level.
func (m *Member) Timing() Timing {
	if newest, ok := m.State().Timing(); ok {
		return m.config.Timing.At(newest.Level)
	}
	return m.config.Timing.At(lease.Level(m.adopted.Load()))
}

// AdoptLease notes the lease duration that a primary has requested. If the replicated state records no timing
// level, a node with automatic timing derives its level from this duration. That is the case in a cluster
// with older binaries, for example.
func (m *Member) AdoptLease(length time.Duration) {
	if level := int32(lease.LevelOf(length)); m.adopted.Swap(level) != level {
		m.changed.Notify()
	}
}

// RetimeRaft applies [Member.Timing] to Raft's timers.
func (m *Member) RetimeRaft() error { return m.Raft.Retime(m.Timing().raft()) }

// raft converts t to the timing of package consensus.
func (t Timing) raft() consensus.Timing {
	return consensus.Timing{Heartbeat: t.Raft, Election: t.Raft, LeaderLease: t.Raft, Silence: 2 * t.Renewal}
}
