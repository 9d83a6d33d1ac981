package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// MaxTimingChanges is how many changes of the timing level the state retains.
const MaxTimingChanges = 16

// TimingCause is the kind of evidence for which the timing level changed.
type TimingCause string

// The causes of a timing change.
const (
	TimingStall   TimingCause = "stall"   // a primary lost its role while a renewal was late, without crashing
	TimingSlow    TimingCause = "slow"    // renewals repeatedly used more than half the lease
	TimingQuiet   TimingCause = "quiet"   // no renewal was slow for a long time
	TimingSetting TimingCause = "setting" // a member has an explicit timing, or no member has one any longer
)

// TimingChange is one change of the timing level. As a Raft command it is rejected unless Seq is one higher
// than that of the newest change, so that a decision based on an outdated level is never applied. Older
// binaries exit on reading this command.
type TimingChange struct {
	Seq   uint64      `json:"seq"` // counts the changes, from 1
	Level lease.Level `json:"level"`
	Was   lease.Level `json:"was"`
	// Fixed is set while a member's explicit setting determines the level, which then does not adapt.
	Fixed  bool        `json:"fixed,omitempty"`
	Cause  TimingCause `json:"cause"`
	Reason string      `json:"reason"` // human-readable explanation
	Epoch  uint64      `json:"epoch"`  // the primary's epoch at the time; set by Apply
	At     time.Time   `json:"at"`
}

// Timing returns the newest change of the timing level, and false if the state records none.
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
