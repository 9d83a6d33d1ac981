package replication

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

// followerForgotten is how long a follower's last answer is shown.
const followerForgotten = time.Minute

// followers is the primary's knowledge of where its followers stand. It is safe for
// concurrent use.
type followers struct {
	mu    sync.Mutex
	nodes map[string]*follower // by node ID; guarded by mu

	shown   atomic.Pointer[quorum.Majority] // in the databases' progress
	shownAt atomic.Pointer[time.Time]       // when that was; nil: not in this term
}

// follower is one follower as its last answer showed it.
type follower struct {
	at        time.Time
	caughtUp  bool // it had everything that the heartbeat before the last said
	behind    bool // its last answer was not "equal": it gets positions next time
	sent      map[string]walstream.Position
	positions map[string]walstream.Position
	synced    map[string]walstream.TXID // that it was told
}

func newFollowers() *followers { return &followers{nodes: map[string]*follower{}} }

// caughtUp tells whether a node has answered lately and keeps up.
func (t *followers) caughtUp(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	return f != nil && f.caughtUp && time.Since(f.at) < 5*interval
}

// news returns what of synced a follower was not told yet.
func (t *followers) news(id string, synced map[string]walstream.TXID) map[string]walstream.TXID {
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

// wantsPositions tells whether a follower's last answer was that it stands
// elsewhere.
func (t *followers) wantsPositions(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	return f == nil || f.behind
}

// answered takes a follower's answer to a heartbeat that said the given positions,
// and returns where the follower has each database on disk.
func (t *followers) answered(id string, sent map[string]walstream.Position, synced map[string]walstream.TXID,
	a quorum.Answer, now time.Time) map[string]walstream.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.nodes[id]
	if f == nil {
		f = &follower{}
		t.nodes[id] = f
	}
	f.positions = a.Positions
	if a.Equal {
		f.positions = sent
	}
	f.caughtUp = f.sent != nil || len(sent) == 0
	for name, pos := range f.sent {
		f.caughtUp = f.caughtUp && f.positions[name].Compare(pos) >= 0
	}
	f.at, f.behind, f.sent, f.synced = now, !a.Equal, sent, synced
	return f.positions
}

// standings returns where each follower that has answered lately has each
// database on disk.
func (t *followers) standings() map[string]map[string]walstream.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]map[string]walstream.Position{}
	for id, f := range t.nodes {
		if time.Since(f.at) < followerForgotten {
			all[id] = maps.Clone(f.positions)
		}
	}
	return all
}

// reset forgets what earlier terms knew.
func (t *followers) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.nodes)
	t.shown.Store(nil)
	t.shownAt.Store(nil)
}
