package lease

import (
	"math"
	"slices"
	"time"
)

// Forever is the end of a sole voter's lease.
const Forever = time.Duration(math.MaxInt64)

// Holder is the primary's side of the lease in one epoch. The zero time of its
// answers is "never": a new holder holds nothing until a majority has answered.
type Holder struct {
	epoch  uint64
	self   string
	timing Timing
	voters []string                 // of the newest configuration, committed or not
	sent   map[string]time.Duration // by node: send time of its newest answered renewal
	ends   map[string]time.Duration // by node: when what it has promised is over, margin taken off
	grants map[string]Timing        // by node: the timing of the renewal that set its end; none for the archive voter
	over   bool
}

// NewHolder returns the holder of an epoch's lease on node self.
func NewHolder(epoch uint64, self string, timing Timing) *Holder {
	return &Holder{epoch: epoch, self: self, timing: timing, sent: map[string]time.Duration{},
		ends: map[string]time.Duration{}, grants: map[string]Timing{}}
}

// Epoch returns the epoch whose lease it is.
func (h *Holder) Epoch() uint64 { return h.epoch }

// SetVoters sets the voters of the newest configuration, also if it is not
// committed yet, but never those that a later leader of Raft has made: their
// promises to it are not known here. Nodes that are about to become voters should have been renewed
// with before, so that the lease goes on.
func (h *Holder) SetVoters(ids []string) {
	if !slices.Equal(h.voters, ids) {
		h.voters = slices.Clone(ids)
	}
}

// Answered is [Holder.Granted] for a renewal with the timing that was passed to [NewHolder].
func (h *Holder) Answered(node string, sent time.Duration) { h.Granted(node, sent, h.timing) }

// Granted records that a node, voter or not, has promised in response to a renewal sent at the given time. The
// response is credited with the lease and margin of that renewal, whatever the level is by now. An earlier promise
// that ends later still holds. The node itself is asked like any other.
func (h *Holder) Granted(node string, sent time.Duration, timing Timing) {
	h.sent[node] = max(h.sent[node], sent)
	until := sent + timing.Lease - timing.Margin
	if h.Promised(node, until); h.ends[node] == until {
		h.grants[node] = timing
	}
}

// Promised records until when a voter has promised that goes by other times than these,
// its own margin taken off.
func (h *Holder) Promised(node string, until time.Duration) {
	if old, ok := h.ends[node]; !ok || until > old {
		h.ends[node] = until
	}
}

// Votes tells whether a node is one of the voters.
func (h *Holder) Votes(node string) bool { return slices.Contains(h.voters, node) }

// Strike has what a voter has promised count no more: it is about to be given up.
func (h *Holder) Strike(node string) { delete(h.ends, node) }

// Fresh tells whether a node's promise holds at a time, margin taken off.
func (h *Holder) Fresh(node string, now time.Duration) bool {
	end, ok := h.ends[node]
	return ok && now < end
}

// Heard returns when the newest renewal was sent that a node has answered; zero if it
// has answered none.
func (h *Holder) Heard(node string) time.Duration { return h.sent[node] }

// Resign ends the lease for good.
func (h *Holder) Resign() { h.over = true }

// Sole tells whether the node is the only voter: then nobody else can be
// primary, whatever becomes of its own term.
func (h *Holder) Sole() bool { return len(h.voters) == 1 && h.voters[0] == h.self }

// Until returns when the lease ends, which is when the promises of a majority do:
// Lease − Margin after the send time of a renewal that it has answered; [Forever] for a
// sole voter; zero if there is none. Only the archive voter promises for longer than this
// node's own record, and it is no majority alone. So no lease ends later than the recorded
// duration from now, which is how long [Voter.Deposed] waits.
func (h *Holder) Until() time.Duration {
	if h.over || !slices.Contains(h.voters, h.self) {
		return 0
	}
	if len(h.voters) == 1 {
		return Forever
	}
	var few [7]time.Duration // asked with every transaction: no memory of the heap
	times := few[:0]
	for _, v := range h.voters {
		if t, ok := h.ends[v]; ok {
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

// Timing returns the timing that belongs to [Holder.Until]: that of the shortest lease among the promises on which
// the deadline rests. No other primary can start until its margin after the deadline.
func (h *Holder) Timing() Timing {
	until, timing, found := h.Until(), h.timing, false
	for _, v := range h.voters {
		if t, ok := h.grants[v]; ok && h.ends[v] >= until && (!found || t.Lease < timing.Lease) {
			timing, found = t, true
		}
	}
	return timing
}

// Valid tells whether the primary may write at a time.
func (h *Holder) Valid(now time.Duration) bool { return now < h.Until() }
