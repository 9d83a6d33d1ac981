package member

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// Gossip probes over UDP, so it declares healthy members dead if UDP is blocked. A node therefore pings such members
// over TCP. It continues while gossip's verdict alternates, which it does because gossip also reconnects over TCP.
const (
	pingInterval = time.Second
	pingTimeout  = 3 * time.Second
	// A miss is a ping that succeeds although gossip considers the member dead. One miss is normal while a member
	// starts.
	missesAlive, missesBlocked = 2, 4
	missMemory                 = time.Minute // how long pings continue after the last miss
)

// misses describes the recent misses of one process. A failed ping resets it.
type misses struct {
	// life is the ID of the process and the IP addresses of both nodes. Misses at a stale address say nothing about UDP.
	life  string
	count int
	last  time.Time
}

// after returns the state after a successful ping of the given process.
func (s misses) after(life string, inGossip bool, now time.Time) misses {
	if life != s.life || now.Sub(s.last) > missMemory {
		s = misses{}
	}
	if !inGossip {
		s = misses{life: life, count: s.count + 1, last: now}
	}
	return s
}

func (m *Member) missesOf(id string) misses {
	stored, _ := m.misses.Load(id)
	s, _ := stored.(misses)
	return s
}

// GossipBlocked reports whether a member responds over TCP while gossip repeatedly declares it dead. The usual
// cause is a firewall that drops UDP.
func (m *Member) GossipBlocked(id string) bool { return m.missesOf(id).count >= missesBlocked }

// WatchLiveness pings the members that gossip considers dead, until ctx is done; see [Member.Alive]. Read replicas
// can be numerous, so they do not ping each other.
func (m *Member) WatchLiveness(ctx context.Context) {
	var (
		wg   sync.WaitGroup
		busy sync.Map // IDs of the members with a ping in progress
	)
	defer wg.Wait()
	for ctx.Err() == nil {
		changed, nodes := m.Changed(), m.State().Nodes
		for id, n := range nodes {
			gossiped, _ := m.Gossip(id)
			if id == m.Self() || gossiped.Alive || n.Nonvoter && nodes[m.Self()].Nonvoter {
				continue
			}
			if _, running := busy.LoadOrStore(id, true); !running {
				wg.Go(func() {
					defer busy.Delete(id)
					m.pingLoop(ctx, id)
				})
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// pingLoop pings a member until gossip is reliable again, the member is removed, or ctx is done.
func (m *Member) pingLoop(ctx context.Context, id string) {
	defer m.misses.Delete(id)
	for ctx.Err() == nil {
		var answer pingResponse
		call, cancel := context.WithTimeout(ctx, pingTimeout)
		old, next := m.missesOf(id), misses{}
		err := m.Call(call, id, MethodPing, pingRequest{Missed: old.count == missesAlive}, &answer)
		cancel()
		gossiped, _ := m.Gossip(id)
		if err == nil && !answer.NoGossip {
			next = old.after(answer.Life+answer.GossipIP+m.GossipIP(), gossiped.Alive, time.Now())
		}
		m.misses.Store(id, next)
		if (old.count >= missesAlive) != (next.count >= missesAlive) {
			m.changed.Notify()
		}
		if next.count == missesBlocked && old.count < missesBlocked {
			m.logger.Warn("a node responds over TCP but not to gossip; allow UDP on the cluster port in both directions",
				"node", m.NameOf(id), "address", m.HostPort(id))
		}
		if _, member := m.State().Nodes[id]; !member || gossiped.Alive && next.count == 0 {
			return
		}
		select {
		case <-coalesce.After(pingInterval):
		case <-ctx.Done():
		}
	}
}
