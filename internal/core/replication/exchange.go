package replication

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

// exchange is a follower's memory of its heartbeats with one primary. It dates the primary's positions, and lets both
// sides send only the positions that have changed; see [quorum.Echo]. It is safe for concurrent use.
type exchange struct {
	// A stamp is origin plus the nanoseconds since start. The origin is random, so that the stamps of an earlier
	// process or session are not mistaken for this one's.
	start  time.Time
	origin uint64

	mu      sync.Mutex
	primary map[string]walstream.Position // the primary's positions as of the last heartbeat; never modified in place
	// sent is this node's last response, and echoed is the last one that the primary is known to have received.
	sent, echoed stampedPositions
}

type stampedPositions struct {
	stamp     uint64
	positions map[string]walstream.Position
}

func newExchange(now time.Time) *exchange {
	return &exchange{start: now, origin: 1 + rand.Uint64N(1<<62)}
}

// date determines when the primary sent a heartbeat that has arrived now.
func (x *exchange) date(h *quorum.Heartbeat, now time.Time) database.Heartbeat {
	beat := database.Heartbeat{Arrived: now}
	if h.Clock != 0 {
		beat.Clock = time.UnixMilli(h.Clock)
	}
	if elapsed := h.Echo.Stamp - x.origin; elapsed <= uint64(now.Sub(x.start)) {
		responded := x.start.Add(time.Duration(elapsed))
		beat.ClockAt = responded.Add(min(h.Echo.Held, now.Sub(responded)))
		beat.Sampled = beat.ClockAt.Add(-max(h.Echo.Age, 0))
	}
	return beat
}

// answer completes the response to a heartbeat, given this node's durable positions. It returns those of the
// primary's positions that the heartbeat establishes.
func (x *exchange) answer(h *quorum.Heartbeat, own map[string]walstream.Position, resp *quorum.Response,
	now time.Time) (primary map[string]walstream.Position) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case resp.Equal:
		primary, x.primary = own, own
	case h.Positions != nil:
		primary, x.primary = h.Positions, h.Positions
	default:
		if primary = quorum.WithChanges(x.primary, h.Echo.Changed); h.Describes(primary) {
			x.primary = primary
		} else {
			primary, resp.Resend = h.Echo.Changed, true
		}
	}
	if h.Echo.Stamp == x.sent.stamp {
		x.echoed = x.sent
	}
	if !resp.Equal && h.Echo.Stamp != 0 && h.Echo.Stamp == x.echoed.stamp {
		if changed, complete := quorum.Changes(x.echoed.positions, own); complete {
			resp.Positions, resp.Partial = changed, true
		}
	}
	// Stamps identify responses, so no two may be equal.
	resp.Stamp = max(x.origin+uint64(now.Sub(x.start)), x.sent.stamp+1)
	x.sent = stampedPositions{resp.Stamp, own}
	return primary
}

// MissingFrom returns the sorted names of the databases that the primary's heartbeats list and s lacks. Raft has its own
// connections and files, so it can fall behind while heartbeats arrive.
func (l *FollowerSession) MissingFrom(s *state.State) (names []string) {
	l.exchange.mu.Lock()
	primary := l.exchange.primary
	l.exchange.mu.Unlock()
	for name := range primary {
		if !s.IsRegistered(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
