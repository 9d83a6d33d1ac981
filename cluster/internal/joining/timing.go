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

// checkTiming rejects a new node whose --timing flag sets a shorter lease than the cluster's fixed one. The node would
// never grant the lease that the primary requests. A known node may be restarting as part of a rolling change of
// --timing.
func checkTiming(s *state.State, current member.Timing, r nodeRequest) error {
	newest, _ := s.Timing()
	_, known := s.Nodes[r.Node.ID]
	_, dropped := s.Dropped[r.Node.ID]
	fixed := !current.Auto || newest.Fixed
	if known || dropped || !fixed || r.FixedLease <= 0 || r.FixedLease >= current.Lease {
		return nil
	}
	return fmt.Errorf("%w: its --timing sets a lease of %v, but the cluster's timing is fixed at %s with a lease of %v; "+
		"join without --timing to adopt the cluster's timing", member.ErrInvalid, r.FixedLease, current.Level(), current.Lease)
}
