package replication

import (
	"time"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
)

// Receive handles a heartbeat on a follower. It implements [quorum.Responder.OnHeartbeat], and returns nil if
// the heartbeat is not from the current primary and epoch.
//
// Otherwise, the caller must flush the log and pass this node's log positions to the returned function. That
// function compares them with the primary's positions, to measure lag and detect missed transactions.
func (h *Heartbeats) Receive(from string, q quorum.Request) (compare func(own *quorum.Ends)) {
	now := time.Now()
	session := h.follower.FollowerSession()
	if session == nil || session.Primary() != from || uint64(session.Epoch()) != q.Epoch {
		return nil
	}
	h.Cluster.Heard(from)
	session.observeDeltas(q.Deltas)
	if q.Clock != 0 {
		h.Shared.Clock.Follow(h.Cluster.State().Nodes[from].Name, time.UnixMilli(q.Clock))
	}
	return func(own *quorum.Ends) {
		equal, silent := own.Digest() == q.Digest, q.Silent || h.link.Silent()
		session.Each(func(f *database.Follower) {
			name := f.Database.Name
			if txid, ok := q.Synced[name]; ok {
				f.Database.Progress.SetSynced(session.Epoch(), txid)
			}
			if equal {
				f.ObserveTip(own.Positions[name], now)
			} else if pos, listed := q.Positions[name]; listed {
				f.ObserveTip(pos, now)
				if silent && own.Positions[name].Compare(pos) < 0 {
					f.Nudge()
				}
			}
		})
	}
}
