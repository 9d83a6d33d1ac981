package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/walstream"
)

// Heartbeats implements both sides of the heartbeat exchange. Several times a second the primary sends its log
// positions to the followers, which respond with theirs. A follower can thus detect that it missed the latest
// transaction, and measure its lag while nothing is written. The primary learns which followers keep up.
// Heartbeats is safe for concurrent use.
type Heartbeats struct {
	*role.Roles
	Ends func() *quorum.Ends // returns this node's durable log positions

	link      *Link
	follower  *Follower
	followers *followerTracker
}

// NewHeartbeats returns a Heartbeats for this node.
func NewHeartbeats(r *role.Roles, link *Link, follower *Follower) *Heartbeats {
	return &Heartbeats{Roles: r, link: link, follower: follower, followers: newFollowerTracker(),
		Ends: quorum.EndsOf(r.Shared.TXLog, r.Cluster.State)}
}

// CaughtUp reports whether a node has responded recently and keeps up with the primary.
func (h *Heartbeats) CaughtUp(id string) bool { return h.followers.caughtUp(id) }

// Reset makes a node count as lagging until it has responded to two more heartbeats.
func (h *Heartbeats) Reset(id string) { h.followers.resetProgress(id) }

// Followers returns the durable positions, by node ID and database, of the followers that have responded
// recently.
func (h *Heartbeats) Followers() map[string]map[string]walstream.Position {
	return h.followers.durablePositions()
}

// heartbeatInterval is how often the primary sends heartbeats.
const heartbeatInterval = 200 * time.Millisecond

// openingHeartbeatInterval replaces heartbeatInterval while a new primary opens many databases, because each heartbeat
// visits all of them on every node. It is short enough for [Heartbeats.CaughtUp], unless read replicas take turns.
const openingHeartbeatInterval = 3 * heartbeatInterval

// The primary sends heartbeats in periodic rounds, and each receiver flushes its log to disk. No quorum depends
// on nonvoting replicas, so they take turns: a round normally includes at most replicasPerRound of them.
//
// To measure its lag, each replica needs a heartbeat at least every maxReplicaRounds rounds. In a large
// cluster, this rule overrides the replicasPerRound limit.
const (
	replicasPerRound = 8
	maxReplicaRounds = 3
)

// deadReplicaTurns thins out the heartbeats to a read replica that gossip reports as dead, because each costs a
// connection attempt. They do not stop altogether, because gossip can be wrong.
const deadReplicaTurns = 8

// Send sends the primary's heartbeats to the other nodes, except witnesses, until ctx is done.
func (h *Heartbeats) Send(ctx context.Context, r *role.Session) {
	h.followers.reset()
	var calls sync.WaitGroup
	defer calls.Wait()
	var busy sync.Map // IDs of the nodes with a request in flight
	var last *quorum.Ends
	synced := time.Now() // the durable positions include every commit that was logged before this time
	for round := 0; ; round++ {
		h.NoteLease()
		start := time.Now()
		if err := h.Shared.TXLog.Sync(ctx); err == nil {
			synced = start
			r.LogFailure.Store(nil)
		} else if ctx.Err() == nil {
			r.LogFailure.Store(&err)
			h.Shared.Logger.Error("cannot sync the log to disk", "error", err)
		}
		own, sampled := h.Ends(), synced
		if own != last {
			r.Barrier.MarkDurable(h.Cluster.Self(), own.Positions)
			last = own
		}
		r.Unconfirmed.Lag.NoteLogged(own.Positions, time.Now())
		h.PublishSynced(r)
		changed, nodes := h.Cluster.Changed(), h.Cluster.State().Nodes
		for _, id := range h.followers.forgetFormer(nodes) {
			r.Barrier.Forget(id)
		}
		for _, id := range heartbeatTargets(nodes, h.Cluster.Self(), round) {
			if nodes[id].Nonvoter && !h.Cluster.Alive(id) && round/maxReplicaRounds%deadReplicaTurns != 0 {
				continue
			}
			joining := !nodes[id].Nonvoter && h.followers.lacksMany(id, len(own.Positions)) && !h.Cluster.IsVoter(id)
			if joining && round%maxReplicaRounds != 0 { // each heartbeat visits every database on both nodes
				continue
			}
			if _, inFlight := busy.LoadOrStore(id, true); inFlight {
				continue
			}
			calls.Go(func() {
				defer busy.Delete(id)
				h.send(ctx, r, id, own, sampled)
			})
		}
		// A node that is alone has nothing to send, until another one joins. It only syncs its log, and no caller
		// waits for that: syncs, uploads and change streams sync the log themselves.
		interval := time.Second
		if len(nodes) > 1 {
			interval, changed = heartbeatInterval, nil
		}
		if h.Shared.ChangingEpoch() && len(nodes) <= replicasPerRound {
			interval = max(interval, openingHeartbeatInterval)
		}
		select {
		case <-coalesce.After(interval):
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// heartbeatTargets returns the nodes to which the primary sends a heartbeat in the given round. Nonvoting read
// replicas take turns, so a round may include only some of them. Witnesses get no heartbeats. All other
// followers are included in every round.
func heartbeatTargets(nodes map[string]state.Node, self string, round int) []string {
	var targets, replicas []string
	for id, node := range nodes {
		switch {
		case id == self, node.Witness:
		case node.Nonvoter:
			replicas = append(replicas, id)
		default:
			targets = append(targets, id)
		}
	}
	slices.Sort(replicas)
	rounds := replicaRounds(len(replicas))
	for i := round % rounds; i < len(replicas); i += rounds {
		targets = append(targets, replicas[i])
	}
	return targets
}

// replicaRounds returns over how many rounds the heartbeats to the given number of read replicas are spread.
func replicaRounds(replicas int) int { return min(maxReplicaRounds, 1+(replicas-1)/replicasPerRound) }

// heartbeatSlack is how late a heartbeat may be before it counts as missed.
const heartbeatSlack = heartbeatInterval / 2

// MissesHeartbeats reports whether this node should have heard from the given primary by now.
func MissesHeartbeats(c *cluster.Cluster, primary string) bool {
	if c.Hears(primary, heartbeatInterval+heartbeatSlack) { // avoids a visit to every member
		return false
	}
	return !c.Hears(primary, heartbeatSpacing(c.State().Nodes, primary, c.Self())+heartbeatSlack)
}

// heartbeatSpacing returns the usual time between two of the primary's heartbeats to a follower.
func heartbeatSpacing(nodes map[string]state.Node, primary, follower string) time.Duration {
	if !nodes[follower].Nonvoter {
		return heartbeatInterval
	}
	replicas := 0
	for id, node := range nodes {
		if node.Nonvoter && !node.Witness && id != primary {
			replicas++
		}
	}
	return time.Duration(replicaRounds(replicas)) * heartbeatInterval
}

func (h *Heartbeats) send(ctx context.Context, r *role.Session, id string, own *quorum.Ends, sampled time.Time) {
	ctx, cancel := context.WithTimeout(ctx, 10*heartbeatInterval)
	defer cancel()
	synced := r.Barrier.Majority().TXIDs
	beat := &quorum.Heartbeat{Digest: own.Digest(), Synced: h.followers.changedSynced(id, synced), Silent: h.link.Silent()}
	beat.Deltas = h.Cluster.State().Nodes[id].Nonvoter && h.link.sendsDeltas()
	h.followers.describe(beat, id, own.Positions, sampled, time.Now())
	beat.Clock = h.Shared.Clock.Now().UnixMilli()
	resp, err := quorum.Query(ctx, h.Cluster, id, quorum.Request{Epoch: uint64(r.Epoch), Heartbeat: beat}, nil)
	if err != nil {
		h.Shared.Logger.Debug("cannot send the primary's positions", "node", id, "error", err)
		return
	}
	// A wrong clock suspends archive retention, which an ephemeral replica must not cause.
	if n := h.Cluster.State().Nodes[id]; resp.Clock != 0 && n.Name != "" && !n.Ephemeral {
		h.Shared.Clock.Observe(n.Name, time.UnixMilli(resp.Clock))
	}
	if h.Cluster.IsVoter(id) {
		r.Transfers.Report(id, resp.Advancing, time.Now())
	}
	r.Barrier.MarkDurable(id, h.followers.recordResponse(id, own.Positions, synced, resp, time.Now()))
	h.PublishSynced(r)
}

// publishInterval rate-limits [Heartbeats.PublishSynced], which is costly with thousands of databases.
const publishInterval = 20 * time.Millisecond

// PublishSynced records in each database's Progress the highest TXID that is durable on a quorum. It is
// rate-limited: it does this at most about once per publishInterval, and other calls do nothing.
func (h *Heartbeats) PublishSynced(r *role.Session) {
	now := time.Now()
	if last := h.followers.publishedAt.Load(); last != nil && now.Sub(*last) < publishInterval {
		// Skipping this call loses nothing, because the heartbeat loop calls again soon.
		return
	}
	h.followers.publishedAt.Store(&now)
	m := r.Barrier.Majority()
	r.Unconfirmed.Lag.Advance(m.TXIDs, now)
	if h.followers.published.Swap(m) == m {
		return
	}
	for name, txid := range m.TXIDs {
		if d := h.Databases.Known(name); d != nil {
			d.Progress.SetSynced(r.Epoch, txid)
		}
	}
}
