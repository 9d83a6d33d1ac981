package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// MaxTimingChanges is how many changes of the timing level, which sets the lease duration, the state retains.
const MaxTimingChanges = 16

// TimingCause is the reason for a change of the timing level, which sets the lease duration.
type TimingCause string

// The causes of a timing change.
const (
	// TimingStall means that a running primary lost its role because its lease renewals took too long.
	TimingStall TimingCause = "stall"
	TimingSlow  TimingCause = "slow"  // lease renewals repeatedly took more than half the lease
	TimingQuiet TimingCause = "quiet" // no lease renewal was slow for a long time
	// TimingSetting means that a --timing flag caused the change. Either a node has set a fixed lease duration,
	// or all voters have returned to --timing auto.
	TimingSetting TimingCause = "setting"
)

// TimingChange is a Raft command that changes the cluster's timing level. The level sets the lease duration.
//
// Changes are numbered in Seq, and a change is rejected unless it has the next number. This keeps a node with
// outdated state from overwriting a newer change.
type TimingChange struct {
	Seq   uint64      `json:"seq"` // sequence number of this timing change, starting at 1
	Level lease.Level `json:"level"`
	Was   lease.Level `json:"was"`
	// Fixed is true if a node's explicit --timing flag determines the lease duration, which then does not adapt
	// automatically.
	Fixed  bool        `json:"fixed,omitempty"`
	Cause  TimingCause `json:"cause"`
	Reason string      `json:"reason"` // human-readable explanation
	Epoch  uint64      `json:"epoch"`  // the primary's epoch at the time; set by Apply
	At     time.Time   `json:"at"`
}

// The Timing method returns the most recent [TimingChange], which determines the cluster's lease duration. It
// returns false if the state records no such change.
func (s *State) Timing() (TimingChange, bool) {
	if len(s.TimingChanges) == 0 {
		return TimingChange{}, false
	}
	return s.TimingChanges[len(s.TimingChanges)-1], true
}

func (s *State) setTiming(c TimingChange) error {
	if newest, _ := s.Timing(); c.Seq != newest.Seq+1 {
		return fmt.Errorf("set timing level %s: %w: change %d does not follow change %d", c.Level, ErrInvalid, c.Seq,
			newest.Seq)
	}
	c.Epoch = s.Primary.Epoch
	all := append(slices.Clone(s.TimingChanges), c)
	s.TimingChanges = all[max(0, len(all)-MaxTimingChanges):]
	return nil
}
