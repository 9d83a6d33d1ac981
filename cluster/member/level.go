package member

import (
	"time"

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/lease"
)

// Timing returns the timing that is in force on this node now: as configured if that is fixed, and otherwise that
// of the cluster's level.
func (m *Member) Timing() Timing {
	if newest, ok := m.State().Timing(); ok {
		return m.config.Timing.At(newest.Level)
	}
	return m.config.Timing.At(lease.Level(m.adopted.Load()))
}

// AdoptLease notes the lease that a primary has requested. A node with automatic timing uses that lease's
// level while the replicated state has none, as in a cluster with older binaries.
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
