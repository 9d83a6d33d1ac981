package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// Heartbeats implements both sides of the heartbeat exchange. Several times a second the primary sends its
// log positions to the followers, which respond with theirs. This detects a lost last message, measures lag
// while nothing is written, and shows the primary which followers keep up. It is safe for concurrent use.
type Heartbeats struct {
	*role.Roles
	Ends func() *quorum.Ends // returns this node's durable log positions

	stream    *Link
	following *Follower
	followers *followers
}

// NewHeartbeats returns a Heartbeats for this node.
func NewHeartbeats(r *role.Roles, stream *Link, following *Follower) *Heartbeats {
	return &Heartbeats{Roles: r, stream: stream, following: following, followers: newFollowers(),
		Ends: quorum.EndsOf(r.Shared.TXLog, r.Cluster.State)}
}

// CaughtUp reports whether a node has responded recently and keeps up with the primary.
func (h *Heartbeats) CaughtUp(id string) bool { return h.followers.caughtUp(id) }

// Followers returns the durable positions, by node ID and database, of the followers that have responded
// recently.
func (h *Heartbeats) Followers() map[string]map[string]walstream.Position {
	return h.followers.standings()
}

// heartbeatInterval is how often the primary sends heartbeats.
const interval = 200 * time.Millisecond

// Read replicas receive heartbeats in rotation, about replicasPerRound at a time, because each response
// costs an fsync and no quorum depends on it. However many replicas there are, each gets a heartbeat at
// least every maxReplicaRounds rounds, which it needs to measure its lag.
const (
	replicasAtOnce = 8
	replicaTurns   = 3
)

// Send sends heartbeats to the other nodes until ctx is done.
func (h *Heartbeats) Send(ctx context.Context, r *role.Session) {
	h.followers.reset()
	var calls sync.WaitGroup
	defer calls.Wait()
	var busy sync.Map // IDs of the nodes with a request in flight
	var last *quorum.Ends
	for turn := 0; ; turn++ {
		if err := h.Shared.TXLog.Sync(ctx); err != nil && ctx.Err() == nil {
			h.Shared.Logger.Error("the log can't be made durable", "error", err)
		}
		own := h.Ends()
		if own != last {
			r.Barrier.Has(h.Cluster.Self(), own.Positions)
			last = own
		}
		h.ShowSynced(r)
		nodes := h.Cluster.State().Nodes
		for _, id := range listeners(nodes, h.Cluster.Self(), turn) {
			if _, underWay := busy.LoadOrStore(id, true); underWay {
				continue
			}
			calls.Go(func() {
				defer busy.Delete(id)
				h.send(ctx, r, id, own)
			})
		}
		if !backoff.SleepAligned(ctx, interval) {
			return
		}
	}
}

// heartbeatTargets returns the nodes that get a heartbeat in the given round: all other members that are or
// may become voters, except witnesses, and a share of the read replicas.
func listeners(nodes map[string]state.Node, self string, turn int) []string {
	var now, replicas []string
	for id, node := range nodes {
		switch {
		case id == self, node.Witness:
		case node.Nonvoter:
			replicas = append(replicas, id)
		default:
			now = append(now, id)
		}
	}
	slices.Sort(replicas)
	turns := min(replicaTurns, 1+(len(replicas)-1)/replicasAtOnce)
	for i := turn % turns; i < len(replicas); i += turns {
		now = append(now, replicas[i])
	}
	return now
}

func (h *Heartbeats) send(ctx context.Context, r *role.Session, id string, own *quorum.Ends) {
	ctx, cancel := context.WithTimeout(ctx, 10*interval)
	defer cancel()
	synced := r.Barrier.Majority().TXIDs
	beat := &quorum.Heartbeat{Digest: own.Digest(), Synced: h.followers.news(id, synced), Silent: h.stream.Silent(),
		Clock: h.Shared.Clock.Now().UnixMilli()}
	if beat.Silent || h.followers.wantsPositions(id) {
		beat.Positions = own.Positions
	}
	answer, err := quorum.Ask(ctx, h.Cluster, id, quorum.Question{Epoch: uint64(r.Epoch), Heartbeat: beat}, nil)
	if err != nil {
		h.Shared.Logger.Debug("tell where the primary stands", "node", id, "error", err)
		return
	}
	if answer.Clock != 0 {
		h.Shared.Clock.Observe(h.Cluster.State().Nodes[id].Name, time.UnixMilli(answer.Clock))
	}
	r.Barrier.Has(id, h.followers.answered(id, own.Positions, synced, answer, time.Now()))
	h.ShowSynced(r)
}

// publishInterval limits how often PublishSynced does its work, because there may be thousands of
// databases.
const showEvery = 20 * time.Millisecond

// PublishSynced updates each database's progress with the TXID that is durable on a quorum. It does nothing
// if it ran within the last publishInterval.
func (h *Heartbeats) ShowSynced(r *role.Session) {
	now := time.Now()
	if last := h.followers.shownAt.Load(); last != nil && now.Sub(*last) < showEvery {
		return // the next heartbeat publishes it
	}
	h.followers.shownAt.Store(&now)
	m := r.Barrier.Majority()
	if h.followers.shown.Swap(m) == m {
		return
	}
	for name, txid := range m.TXIDs {
		if d := h.Databases.Known(name); d != nil {
			d.Progress.SetSynced(r.Epoch, txid)
		}
	}
}
