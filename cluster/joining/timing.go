package joining

import (
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// fixedLease returns this node's lease duration if its timing is set explicitly, and zero if it uses
// automatic timing.
func (j *Joining) fixedLease() time.Duration {
	if j.config.Timing.Auto {
		return 0
	}
	return j.config.Timing.Lease
}

// checkTiming returns an error if a joining node could not work with the cluster's lease timing. The second
// argument is the timing in force on the primary.
//
// Once the cluster has recorded a timing level (a preset lease duration) in its Raft state, an older binary
// that cannot read levels is rejected.
//
// If the cluster's timing is fixed, a new node is also rejected if its --timing sets a shorter lease. That node
// would never grant the lease that the primary requests. A node that the cluster already knows is exempt from
// this rule, because it may be part of a rolling change of --timing.
func checkTiming(s *state.State, current member.Timing, r nodeRequest) error {
	newest, changed := s.Timing()
	if changed && !r.KnowsTimingLevels {
		return fmt.Errorf("%w: it runs an older lsnode, which cannot read this cluster's timing level; upgrade it, then join",
			member.ErrInvalid)
	}
	_, known := s.Nodes[r.Node.ID]
	_, dropped := s.Dropped[r.Node.ID]
	fixed := !current.Auto || newest.Fixed
	if known || dropped || !fixed || r.FixedLease <= 0 || r.FixedLease >= current.Lease {
		return nil
	}
	return fmt.Errorf("%w: its --timing sets a lease of %v, but the cluster's timing is fixed at %s with a lease of %v; "+
		"join without --timing to adopt the cluster's timing", member.ErrInvalid, r.FixedLease, current.Level(), current.Lease)
}
