package consensus

import (
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// rejectedPreVotes lets [Consensus.Campaign] skip a pre-vote that has already begun.
//
// The first voter to miss the leader becomes a candidate, and the others reject its pre-vote because they still
// follow that leader. Raft then waits for a whole election timeout, even if it is told to campaign. A rejection has
// no other effect, so the transport withholds it, and Campaign can turn it into a grant. That is safe because
// pre-votes only prevent needless elections: the candidate still needs a quorum of real votes.
type rejectedPreVotes struct {
	term      atomic.Uint64 // the proposed term of the latest rejection
	held      atomic.Int32  // the number of running calls to hold
	overruled notify.Notifier
}

// hold withholds one rejection for at most the given time, and reports whether it was overruled.
func (r *rejectedPreVotes) hold(term uint64, limit time.Duration, closed <-chan struct{}) bool {
	overruled := r.overruled.Next()
	r.term.Store(term)
	r.held.Add(1)
	defer r.held.Add(-1)
	select {
	case <-overruled:
		return true
	case <-time.After(limit):
	case <-closed:
	}
	return false
}

// holds reports whether a rejection is being withheld for the proposed term.
func (r *rejectedPreVotes) holds(term uint64) bool { return r.held.Load() > 0 && r.term.Load() == term }

// holdRejection withholds a rejection for as long as Raft may wait for votes, which is twice the election timeout.
func (c *Consensus) holdRejection(term uint64) (overruled bool) {
	return c.rejected.hold(term, 2*c.timing().Election, c.closed)
}
