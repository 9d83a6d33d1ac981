package dbfile

import (
	"sync/atomic"
	"time"
)

const (
	// manyDatabases is the number of open databases above which their routine work slows down a change of primary.
	manyDatabases = 100
	// epochChangeGap is how long a change of epoch lasts after a database has entered the new epoch. The writes that
	// have waited for the last database are served in that time.
	epochChangeGap = 2 * time.Second
	// epochAftermath is the time over which the checkpoints that follow a change of epoch may be spread.
	epochAftermath = 3 * time.Minute
)

// epochChange tracks whether databases are still entering a new epoch. It is safe for concurrent use.
type epochChange struct {
	last atomic.Pointer[time.Time] // see [Shared.NoteNewEpoch]
}

// NoteNewEpoch records progress toward a new epoch: a candidate has checked a database, a follower has a new primary, or
// a database has entered the epoch.
func (s *Shared) NoteNewEpoch() { s.epochChange.last.Store(new(time.Now())) }

// ChangingEpoch reports whether many databases are entering a new epoch. Writers wait for all of them, so work that is not
// urgent should wait too. Retries within an epoch do not count, so a failing database cannot prolong that wait.
func (s *Shared) ChangingEpoch() bool { return s.changedEpochWithin(epochChangeGap) }

// PostponesCheckpoints reports whether the checkpoints of idle databases should wait. They are all due once the epoch has
// changed, and must then start no faster than the process completes them.
func (s *Shared) PostponesCheckpoints() bool {
	if s.ChangingEpoch() {
		return true
	}
	return s.changedEpochWithin(epochAftermath) && s.Backlogged != nil && s.Backlogged()
}

func (s *Shared) changedEpochWithin(d time.Duration) bool {
	last := s.epochChange.last.Load()
	return last != nil && time.Since(*last) < d && s.ManyDatabases()
}

// ManyDatabases reports whether so many databases are open that a change of primary is slow.
func (s *Shared) ManyDatabases() bool { return s.OpenCount() > manyDatabases }
