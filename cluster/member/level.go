package member

import (
	"time"

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/lease"
)

// Timing returns the lease and Raft timeouts in force on this node. If the node's timing is fixed, those are
// the configured values. With automatic timing, they follow the preset ([lease.Level]) that the cluster
// currently uses.
func (m *Member) Timing() Timing {
	if newest, ok := m.State().Timing(); ok {
		return m.config.Timing.At(newest.Level)
	}
	return m.config.Timing.At(lease.Level(m.adopted.Load()))
}

// With --timing auto, a node normally takes its timeouts from a cluster-wide setting in Raft. That setting can
// be missing, for example in a cluster with older binaries. AdoptLease sets the fallback for that case:
// timeouts that match the given lease duration.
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
