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

// Heartbeats has a primary tell its followers where it stands, several times a second, and hear where
// they do: so a lost last message is found, lag is known while nothing is written, and the primary
// knows who keeps up. It is both sides of that. It is safe for concurrent use.
type Heartbeats struct {
	*role.Roles
	Ends func() *quorum.Ends // of this node

	stream    *Link
	following *Follower
	followers *followers
}

// NewHeartbeats returns the heartbeats of a node.
func NewHeartbeats(r *role.Roles, stream *Link, following *Follower) *Heartbeats {
	return &Heartbeats{Roles: r, stream: stream, following: following, followers: newFollowers(),
		Ends: quorum.EndsOf(r.Shared.TXLog, r.Cluster.State)}
}

// CaughtUp tells whether a node has answered lately and keeps up.
func (h *Heartbeats) CaughtUp(id string) bool { return h.followers.caughtUp(id) }

// Followers returns where each follower that has answered lately has each database on disk.
func (h *Heartbeats) Followers() map[string]map[string]walstream.Position {
	return h.followers.standings()
}

// interval is how often the primary tells where it stands.
const interval = 200 * time.Millisecond

// Many read replicas are told in turn, some replicasAtOnce at a time: each syncs its log to
// answer, and on nobody's decision but theirs does that depend. More than replicaTurns none
// of them waits, however many they are: by what it hears a replica knows how old its copy is.
const (
	replicasAtOnce = 8
	replicaTurns   = 3
)

// Send tells all other nodes where this primary stands, until ctx ends.
func (h *Heartbeats) Send(ctx context.Context, r *role.Session) {
	h.followers.reset()
	var calls sync.WaitGroup
	defer calls.Wait()
	var busy sync.Map // node IDs with a call under way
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

// listeners returns whom to tell in a turn: all who vote or may come to, and some of the
// read replicas.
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

// showEvery is how often that is shown at most: there may be thousands of databases.
const showEvery = 20 * time.Millisecond

// ShowSynced tells how far a majority of the voters has each database on disk.
func (h *Heartbeats) ShowSynced(r *role.Session) {
	now := time.Now()
	if last := h.followers.shownAt.Load(); last != nil && now.Sub(*last) < showEvery {
		return // the next heartbeat is soon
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
