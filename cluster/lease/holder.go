package lease

import (
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/majority"
)

// Forever is the expiry time of a sole voter's lease.
const Forever = time.Duration(math.MaxInt64)

// Holder is the primary's side of the lease in one epoch. A new Holder has no lease until a quorum has granted
// a renewal. The exception is a primary that is the cluster's only voter, which needs no grants.
type Holder struct {
	epoch  uint64
	self   string
	timing Timing
	voters []string // voter IDs from the newest Raft configuration, committed or not
	// This map holds a send time for each node ID: that of the newest renewal request that the node has
	// granted.
	sent map[string]time.Duration
	// expiries maps a node ID to the time when the node's grant of the lease stops counting. The safety margin
	// is already subtracted.
	expiries map[string]time.Duration
	// The grants map holds, by node ID, the timing of the grant that expires last. It covers only the grants
	// passed to [Holder.Granted].
	grants   map[string]Timing
	resigned bool
}

// NewHolder returns the lease holder for a primary in the given epoch. The self argument is the primary's node
// ID.
func NewHolder(epoch uint64, self string, timing Timing) *Holder {
	return &Holder{epoch: epoch, self: self, timing: timing, sent: map[string]time.Duration{},
		expiries: map[string]time.Duration{}, grants: map[string]Timing{}}
}

// Epoch returns the lease's epoch.
func (h *Holder) Epoch() uint64 { return h.epoch }

// SetVoters sets the nodes of which a quorum must grant the lease. Pass the voters of this primary's newest
// Raft configuration, even if it is not committed yet.
//
// Never pass a configuration that a later Raft leader created. Its voters may already support a new primary, so
// counting them could allow two writers.
//
// Adding a voter can raise the quorum. To keep the lease valid, have the new node grant it first.
func (h *Holder) SetVoters(ids []string) {
	if !slices.Equal(h.voters, ids) {
		h.voters = slices.Clone(ids)
	}
}

// Answered is shorthand for [Holder.Granted] with the lease duration that was passed to [NewHolder].
func (h *Holder) Answered(node string, sent time.Duration) { h.Granted(node, sent, h.timing) }

// The Granted method records that a node has granted a lease renewal. The sent argument is the time at which
// the primary requested the renewal. The grant expires at sent + timing.Lease - timing.Margin. A renewal never
// shortens an existing grant.
//
// The node may be the primary itself. It may also be a non-voter, whose grant counts once it becomes a voter.
func (h *Holder) Granted(node string, sent time.Duration, timing Timing) {
	h.Responded(node, sent)
	until := sent + timing.Lease - timing.Margin
	if h.Promised(node, until); h.expiries[node] == until {
		h.grants[node] = timing
	}
}

// Responded records the send time of a renewal that a node has granted. It does not extend the lease.
func (h *Holder) Responded(node string, sent time.Duration) { h.sent[node] = max(h.sent[node], sent) }

// The Promised method records that a node has granted the lease until the given time. It never shortens an
// existing grant. Unlike [Holder.Granted], it subtracts no safety margin, so the caller must do that.
//
// Use it for the archive voter, the third voter of a two-host cluster, which has its own lease duration.
func (h *Holder) Promised(node string, until time.Duration) {
	if old, ok := h.expiries[node]; !ok || until > old {
		h.expiries[node] = until
	}
}

// Votes reports whether a node is a voter.
func (h *Holder) Votes(node string) bool { return slices.Contains(h.voters, node) }

// The Strike method discards a voter's grant of the lease. A grant is a promise not to help elect another
// primary. Call Strike before releasing the voter from that promise, or this primary could still count the
// grant after another is elected.
func (h *Holder) Strike(node string) { delete(h.expiries, node) }

// Fresh reports whether the lease that a node has granted is still valid at now, allowing for the safety
// margin.
func (h *Holder) Fresh(node string, now time.Duration) bool {
	end, ok := h.expiries[node]
	return ok && now < end
}

// Heard returns the send time of the newest renewal that a node has granted, or zero if there is none.
func (h *Holder) Heard(node string) time.Duration { return h.sent[node] }

// Resign ends the lease permanently.
func (h *Holder) Resign() { h.resigned = true }

// Sole reports whether this node is the only voter. If so, no other node can become primary, and writes need
// not stop when this node steps down.
func (h *Holder) Sole() bool { return len(h.voters) == 1 && h.voters[0] == h.self }

// The Until method returns when the primary's lease expires, which is when it loses the support of a quorum. It
// returns [Forever] for a sole voter, and zero if there is no lease.
//
// With several voters, the time left never exceeds this node's maximum lease duration, [Voter.Record]. After
// waiting that long, a former primary knows that its lease has expired. A longer grant from the archive voter
// does not break this limit, because a quorum also needs a host's grant.
func (h *Holder) Until() time.Duration {
	if h.resigned || !slices.Contains(h.voters, h.self) {
		return 0
	}
	if len(h.voters) == 1 {
		return Forever
	}
	var buf [7]time.Duration // avoids a heap allocation; Until is called for every transaction
	times := buf[:0]
	for _, v := range h.voters {
		if t, ok := h.expiries[v]; ok {
			times = append(times, t)
		}
	}
	return majority.Highest(majority.Of(len(h.voters)), times)
}

// The Timing method returns the duration and safety margin of the current lease. No other primary can start
// before [Holder.Until] plus that margin.
//
// The lease rests on the voters whose grants expire at or after [Holder.Until]. Those grants may have different
// durations, and the method returns the shortest. If no duration is known, it returns the timing passed to
// [NewHolder].
func (h *Holder) Timing() Timing {
	until, timing, found := h.Until(), h.timing, false
	for _, v := range h.voters {
		if t, ok := h.grants[v]; ok && h.expiries[v] >= until && (!found || t.Lease < timing.Lease) {
			timing, found = t, true
		}
	}
	return timing
}

// Valid reports whether the primary may write at now.
func (h *Holder) Valid(now time.Duration) bool { return now < h.Until() }
