package replication

import (
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
)

// Receive handles a heartbeat on a follower. It implements [quorum.Responder.OnHeartbeat], and returns nil if
// the heartbeat is not from the current primary and epoch.
//
// Otherwise, the caller must flush the log and pass this node's log positions and its response to the returned
// function. That function compares them with the primary's positions, to measure lag and detect missed transactions.
func (h *Heartbeats) Receive(from string, q quorum.Request) (compare func(own *quorum.Ends, resp *quorum.Response)) {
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
	beat := session.exchange.date(q.Heartbeat, now)
	session.upstream.Live.Heard(beat)
	return func(own *quorum.Ends, resp *quorum.Response) {
		primary, silent := session.exchange.answer(q.Heartbeat, own.Positions, resp, time.Now()), q.Silent || h.link.Silent()
		var lacking []health.Backlog
		votes := h.Cluster.IsVoter(h.Cluster.Self())
		session.Each(func(f *database.Follower) {
			name := f.Database.Name
			if txid, ok := q.Synced[name]; ok {
				f.Database.Progress.SetSynced(session.Epoch(), txid)
			}
			pos, listed := primary[name]
			if listed || resp.Equal {
				f.ObserveTip(pos, beat)
			}
			if own.Positions[name].Compare(pos) < 0 {
				session.warnOfLag(f.Database, now)
				if silent {
					f.Nudge()
				}
				if votes {
					lacking = append(lacking, backlogOf(f.Database, now))
				}
			}
		})
		resp.Advancing = session.progress.observe(lacking, now)
	}
}

// backlogOf describes a replica that lacks commits. After repeated failures, an attempt has to show progress.
func backlogOf(d *database.Database, now time.Time) health.Backlog {
	b, _ := d.Backlog(now)
	if d.Stalled() {
		b.DiskWork = 0
	}
	return b
}

// A follower that lags by more than lagWarning logs a warning, at most once per lagWarningInterval.
const (
	lagWarning         = 10 * time.Second
	lagWarningInterval = time.Minute
)

// warnOfLag is called for a database that lacks commits. The caller holds l.mu.
func (l *FollowerSession) warnOfLag(d *database.Database, now time.Time) {
	if now.Sub(l.warnedAt) < lagWarningInterval {
		return
	}
	if lag := time.Duration(d.Progress.LagMillis(now)) * time.Millisecond; lag > lagWarning {
		l.warnedAt = now
		d.Logger.Warn("the replica is far behind the primary; if that lasts, check this host's network and disk",
			"database", d.Name, "lag", lag.Round(time.Second))
	}
}
