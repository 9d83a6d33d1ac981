package replication

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

// followerExpiry is how long the primary keeps reporting a follower's positions after its last heartbeat
// response.
const followerExpiry = time.Minute

// syncedRepeat is how often a heartbeat repeats each database's highest quorum-durable TXID, even if unchanged.
// A follower may have restarted or opened the database since the last time.
const syncedRepeat = 5 * time.Second

// followerTracker records, on the primary, each follower's last heartbeat response. It is safe for
// concurrent use.
type followerTracker struct {
	mu    sync.Mutex
	nodes map[string]*followerState // by node ID; guarded by mu

	// The published field is the last result that [Heartbeats.PublishSynced] saw: each database's highest TXID
	// that is durable on a quorum. The method uses this field to skip its work when nothing has changed.
	published atomic.Pointer[quorum.Majority]
	// publishedAt is the time of the last check for commits that have become durable on a quorum.
	// [Heartbeats.PublishSynced] uses it to limit the rate of those checks. It is nil until this primary's
	// first check.
	publishedAt atomic.Pointer[time.Time]
}

// followerState is the state of one follower as of its last heartbeat response.
type followerState struct {
	at       time.Time
	caughtUp bool // The follower has reached all positions that the previous heartbeat announced.
	// behind is set if the follower cannot tell the primary's log positions from their hash and their changes. The
	// next heartbeat then lists them all.
	behind    bool
	stamp     uint64 // the response's stamp; 0 if the follower had no session with this primary
	sent      map[string]walstream.Position
	positions map[string]walstream.Position
	// Heartbeats tell a follower the highest TXID of each database that is durable on a quorum. The synced map
	// holds the values last sent, so that unchanged ones can be omitted. It is cleared periodically (see
	// syncedRepeat) to force a resend.
	synced          map[string]walstream.TXID
	syncedClearedAt time.Time
}

func newFollowerTracker() *followerTracker {
	return &followerTracker{nodes: map[string]*followerState{}}
}

// caughtUp reports whether a node has responded recently and keeps up with the primary.
func (t *followerTracker) caughtUp(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	return f != nil && f.caughtUp && time.Since(f.at) < 5*heartbeatInterval
}

func (t *followerTracker) resetProgress(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.nodes[id]; f != nil {
		f.caughtUp, f.sent, f.behind = false, nil, true
	}
}

// The changedSynced method keeps heartbeats small. Its map argument holds each database's highest TXID that is
// durable on a quorum. It returns those entries, except any that the given follower was recently sent with the
// same value.
func (t *followerTracker) changedSynced(id string, synced map[string]walstream.TXID) map[string]walstream.TXID {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	if f == nil {
		return synced
	}
	fresh := map[string]walstream.TXID{}
	for name, txid := range synced {
		if f.synced[name] != txid {
			fresh[name] = txid
		}
	}
	return fresh
}

// describe adds the primary's log positions to a heartbeat for a follower, as briefly as that follower allows. They
// were read at the time "sampled". The heartbeat's clock must be read at the time "now" or later.
func (t *followerTracker) describe(beat *quorum.Heartbeat, id string, own map[string]walstream.Position,
	sampled, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	beat.Echo = quorum.Echo{Age: now.Sub(sampled)}
	f := t.nodes[id]
	if f != nil && f.stamp != 0 {
		beat.Echo.Stamp, beat.Echo.Held = f.stamp, now.Sub(f.at)
	}
	switch {
	case f == nil, f.behind, f.stamp == 0 && beat.Silent:
		beat.Positions = own
	case f.stamp != 0:
		beat.Echo.Changed, _ = quorum.Changes(f.sent, own)
	}
}

// recordResponse records a heartbeat that the primary sent and the follower's response to it. It returns the
// follower's durable position in each database.
func (t *followerTracker) recordResponse(id string, sent map[string]walstream.Position, synced map[string]walstream.TXID,
	a quorum.Response, now time.Time) map[string]walstream.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	if f == nil {
		f = &followerState{syncedClearedAt: now}
		t.nodes[id] = f
	}
	switch {
	case a.Equal:
		f.positions = sent
	case a.Partial:
		f.positions = quorum.WithChanges(f.positions, a.Positions)
	default:
		f.positions = a.Positions
	}
	f.caughtUp = f.sent != nil || len(sent) == 0
	for name, pos := range f.sent {
		f.caughtUp = f.caughtUp && f.positions[name].Compare(pos) >= 0
	}
	f.at, f.stamp, f.sent, f.synced = now, a.Stamp, sent, synced
	f.behind = a.Resend || !a.Equal && a.Stamp == 0
	if now.Sub(f.syncedClearedAt) >= syncedRepeat {
		f.synced, f.syncedClearedAt = nil, now
	}
	return f.positions
}

// durablePositions returns the durable positions, by node ID and database, of the followers that responded
// within followerExpiry.
func (t *followerTracker) durablePositions() map[string]map[string]walstream.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]map[string]walstream.Position{}
	for id, f := range t.nodes {
		if time.Since(f.at) < followerExpiry {
			all[id] = maps.Clone(f.positions)
		}
	}
	return all
}

// reset discards the state that was recorded when this node was last primary.
func (t *followerTracker) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.nodes)
	t.published.Store(nil)
	t.publishedAt.Store(nil)
}

// forgetFormer drops the followers that are not among the given members, and returns their IDs.
func (t *followerTracker) forgetFormer(members map[string]state.Node) (ids []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.nodes {
		if _, ok := members[id]; !ok {
			delete(t.nodes, id)
			ids = append(ids, id)
		}
	}
	return ids
}

// manyMissing is a number of databases that take a node longer to copy than a few heartbeat intervals.
const manyMissing = 200

// lacksMany reports whether a follower has yet to copy many of the primary's databases.
func (t *followerTracker) lacksMany(id string, databases int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	return f != nil && databases-len(f.positions) > manyMissing
}
