package lease

import (
	"math"
	"slices"
	"time"
)

// Forever is the expiry time of a sole voter's lease.
const Forever = time.Duration(math.MaxInt64)

// Holder is the primary's side of the lease in one epoch. Unless it is the sole voter, a new Holder has no
// lease until a quorum has responded, and [Holder.Until] returns zero.
type Holder struct {
	epoch    uint64
	self     string
	timing   Timing
	voters   []string                 // voter IDs from the newest Raft configuration, committed or not
	sent     map[string]time.Duration // by node: send time of the newest renewal that it granted
	expiries map[string]time.Duration // by node ID: when the primary must stop relying on the lease that the node has granted
	// grants holds, by node ID, the timing of the renewal that set the node's entry in expiries. The archive
	// voter has no entry.
	grants   map[string]Timing
	resigned bool
}

// NewHolder returns the holder of an epoch's lease on node self.
func NewHolder(epoch uint64, self string, timing Timing) *Holder {
	return &Holder{epoch: epoch, self: self, timing: timing, sent: map[string]time.Duration{},
		expiries: map[string]time.Duration{}, grants: map[string]Timing{}}
}

// Epoch returns the lease's epoch.
func (h *Holder) Epoch() uint64 { return h.epoch }

// SetVoters sets the voters whose grants count toward the lease. Pass those of the newest Raft configuration,
// even if it is not committed yet. Never pass a configuration from a later Raft leader, because the voters'
// promises to that leader are unknown here. To keep the lease valid across a change, renew with new voters
// before they are added.
func (h *Holder) SetVoters(ids []string) {
	if !slices.Equal(h.voters, ids) {
		h.voters = slices.Clone(ids)
	}
}

// Answered records that a node has granted a renewal that was sent at the given time. Unlike
// [Holder.Granted], it assumes the timing that was passed to [NewHolder].
func (h *Holder) Answered(node string, sent time.Duration) { h.Granted(node, sent, h.timing) }

// Granted records that a node, voter or not, has granted a renewal that was sent at the given time. The
// grant counts until sent + timing.Lease - timing.Margin, even if the timing level has changed since. An
// earlier grant that expires later still counts. The primary records its own grant like any other.
func (h *Holder) Granted(node string, sent time.Duration, timing Timing) {
	h.sent[node] = max(h.sent[node], sent)
	until := sent + timing.Lease - timing.Margin
	if h.Promised(node, until); h.expiries[node] == until {
		h.grants[node] = timing
	}
}

// Promised records that a node's grant of the lease counts until the given time, from which the caller has
// already subtracted the safety margin. Call it instead of Granted for a voter that has its own timing,
// such as the archive voter. An earlier grant that expires later still counts.
func (h *Holder) Promised(node string, until time.Duration) {
	if old, ok := h.expiries[node]; !ok || until > old {
		h.expiries[node] = until
	}
}

// Votes reports whether a node is a voter.
func (h *Holder) Votes(node string) bool { return slices.Contains(h.voters, node) }

// Strike stops counting a voter's grant toward the lease. Call it before allowing that voter to support
// another candidate early.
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

// Until returns when the lease expires: the latest time up to which the grants of a quorum count. A grant
// counts for Lease − Margin after its renewal was sent. Until returns [Forever] for a sole voter, and zero if
// there is no lease.
//
// With several voters, the lease never extends further from now than [Voter.Record] of this node, which is
// how long [Voter.Deposed] makes candidates wait. Only the archive voter grants a longer lease, and it is not
// a quorum by itself.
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

// Timing returns the lease timing behind the deadline [Holder.Until]. No other primary can start before that
// deadline plus the returned Margin.
//
// Among the voters' grants that last at least until the deadline, it picks the one with the shortest lease.
// If there is none, it returns the timing that was passed to [NewHolder].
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
