package lease

import (
	"math"
	"slices"
	"time"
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
	// sent maps a node ID to the time when the primary sent the newest lease renewal that the node has granted.
	sent map[string]time.Duration
	// expiries maps a node ID to the time when the node's grant of the lease stops counting. The safety margin
	// is already subtracted.
	expiries map[string]time.Duration
	// grants holds, by node ID, the lease duration and safety margin that produced the node's current expiry
	// time. The archive has no entry when it acts as a voter, because it reports only an expiry time.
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

// SetVoters sets the voters whose grants count toward the lease. Pass the voters of the newest Raft
// configuration, even if it is not committed yet.
//
// Never pass a configuration that a later Raft leader wrote. Its voters may already support a new primary, so
// counting their old grants could allow two writers.
//
// Adding a voter can raise the quorum. To keep the lease valid, obtain a grant from the new node before it
// becomes a voter.
func (h *Holder) SetVoters(ids []string) {
	if !slices.Equal(h.voters, ids) {
		h.voters = slices.Clone(ids)
	}
}

// Answered records that a node has granted a lease renewal that was sent at the given time. It assumes that the
// node granted the lease duration that this Holder was created with. For any other duration, use
// [Holder.Granted].
func (h *Holder) Answered(node string, sent time.Duration) { h.Granted(node, sent, h.timing) }

// Granted records that a node has granted a lease renewal that the primary sent at the given time. The node's
// grant then lasts until sent + timing.Lease - timing.Margin. A renewal never shortens an existing grant. Call
// Granted for any node, including non-voters and the primary itself.
func (h *Holder) Granted(node string, sent time.Duration, timing Timing) {
	h.sent[node] = max(h.sent[node], sent)
	until := sent + timing.Lease - timing.Margin
	if h.Promised(node, until); h.expiries[node] == until {
		h.grants[node] = timing
	}
}

// Promised records that a node has granted the lease until the given time. The caller must already have
// subtracted the safety margin from that time. If an earlier grant from the node expires later, that grant
// still counts.
//
// Promised is meant for a voter that chooses its own lease duration, such as the archive. For other nodes, use
// [Holder.Granted].
func (h *Holder) Promised(node string, until time.Duration) {
	if old, ok := h.expiries[node]; !ok || until > old {
		h.expiries[node] = until
	}
}

// Votes reports whether a node is a voter.
func (h *Holder) Votes(node string) bool { return slices.Contains(h.voters, node) }

// Strike stops counting a voter's grant toward the lease. A primary that gives a grant back early must call
// Strike first, because the voter is then free to support another candidate.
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

// Sole reports whether this node is the only voter. No other node can then become primary, even after this
// node's term ends.
func (h *Holder) Sole() bool { return len(h.voters) == 1 && h.voters[0] == h.self }

// Until returns when the primary's lease expires, which is the last moment at which a quorum of voters' grants
// is still valid. It returns [Forever] for a sole voter, and zero if there is no lease.
//
// With several voters, the remaining lease never exceeds this node's maximum lease duration ([Voter.Record]). A
// former primary relies on that to wait out its own lease. The archive, acting as a voter, can grant more than
// the maximum, but it cannot form a quorum alone.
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
	need := len(h.voters)/2 + 1
	if len(times) < need {
		return 0
	}
	slices.Sort(times)
	return times[len(times)-need]
}

// Timing returns the duration and safety margin of the current lease. No other primary can start before
// [Holder.Until] plus that margin.
//
// The voters that uphold the lease may have granted different durations. Timing then reports the shortest, to
// be conservative. Without any such grant, it returns the timing that was passed to [NewHolder].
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
