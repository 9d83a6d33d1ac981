package leaselevel

import (
	"slices"
	"time"
)

// Syncs holds the durations of a node's latest fsyncs. The zero value describes a fast disk.
type Syncs [5]time.Duration

// Add records an fsync, and forgets the oldest.
func (s *Syncs) Add(took time.Duration) {
	copy(s[1:], s[:])
	s[0] = took
}

// Typical returns the median. One freeze cannot raise it, because a node measures at most two fsyncs at a time.
func (s *Syncs) Typical() time.Duration { return slices.Sorted(slices.Values(s[:]))[len(s)/2] }

// DiskAllowance returns the extra time that an election gets if an fsync typically takes the given time. The
// candidate and then a voter each store a term and a vote. Rounding down leaves the timers of fast disks unchanged.
func DiskAllowance(sync time.Duration) time.Duration {
	return min((4 * sync).Truncate(250*time.Millisecond), 5*time.Second)
}
