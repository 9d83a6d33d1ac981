// This file decides whether a candidate may have missed a long run of commits that only the last primary has.
//
// A primary and a witness are a quorum, so the primary can write for days while the other host is away. Those commits
// are never acknowledged as synced, but an election without that primary would quarantine them all. The candidate
// therefore waits for the last primary, unless it was present in the newest epoch that the witness has sustained.
//
// A node was present in an epoch if any of these holds:
//   - The node was the primary.
//   - Its current process has renewed the primary's lease after the promotion.
//   - Its current process was asked in the election, and the node was present in the preceding term. Without the second
//     condition, a primary that restarts and dies again would lose its earlier commits.
//
// A witness has sustained an epoch if it has granted more than a few leases for it and later ones, or cannot know because
// it has restarted since. A successor that dies at its promotion therefore blocks no election.
//
// No synced commit depends on these rules.

package promote

import (
	"slices"
	"sync"

	"github.com/lsnode/lsnode/cluster/state"
)

// BriefGrants is how many leases a witness may grant, over all epochs after the sustained one, before it has sustained
// another. It limits the commits that an election gives up. A candidate needs some grants before its promotion.
const BriefGrants = 4

// Presence holds the epochs that one process has taken part in. It is safe for concurrent use.
type Presence struct {
	Node string // this node's ID

	mu        sync.Mutex
	present   uint64   // the newest epoch in which this process was present; guarded by mu
	sustained uint64   // valid once asked is set; guarded by mu
	asked     bool     // guarded by mu
	grants    []uint64 // the epochs of the last BriefGrants grants, oldest first; guarded by mu
}

// Asked records that the candidate of an epoch, which continues the given timeline, has asked for this node's positions.
// Do not call it for an epoch that the node has promised to reject.
func (r *Presence) Asked(epoch uint64, timeline state.Timeline) {
	present := r.Present(timeline, 0)
	r.mu.Lock()
	defer r.mu.Unlock()
	if present { // a candidacy ends all earlier ones, so no term lies in between
		r.present = max(r.present, epoch)
	}
	if !r.asked { // an earlier process may have sustained any term so far
		r.asked, r.sustained = true, max(r.sustained, timeline.Newest())
	}
}

// Granted records that this node has renewed the lease of an epoch, and whether it knew of that epoch's promotion.
func (r *Presence) Granted(epoch uint64, promoted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if promoted {
		r.present = max(r.present, epoch)
	}
	r.grants = append(r.grants, epoch)
	if len(r.grants) > BriefGrants {
		r.sustained = max(r.sustained, r.grants[0])
		r.grants = slices.Delete(r.grants, 0, 1)
	}
}

// Sustained returns the newest epoch that this node may have sustained. Call it after [Presence.Asked].
func (r *Presence) Sustained() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sustained
}

// Present reports whether this node was present in the timeline's newest term, or at least in the epoch that the
// witness has sustained. That epoch is zero if it is unknown.
func (r *Presence) Present(timeline state.Timeline, sustained uint64) bool {
	epoch := timeline.Newest()
	if sustained != 0 {
		epoch = min(epoch, sustained)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.present >= epoch ||
		slices.ContainsFunc(timeline.Terms, func(t state.Term) bool { return t.Node == r.Node && t.Epoch >= epoch })
}
