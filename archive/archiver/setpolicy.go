package archiver

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
)

// Policy specifies how often the archive is written and how long its objects are retained.
type Policy = policy.Policy

// ErrLevels is returned for an attempt to change the number of compaction levels within a term.
var ErrLevels = errors.New("the number of compaction levels cannot change while the node is primary")

// SetPolicy switches to p, which must be valid and have its defaults applied, and reschedules pending jobs
// accordingly. If p has a different number of compaction levels, nothing changes and the error wraps
// [ErrLevels].
func (a *Archiver) SetPolicy(p Policy) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if have := a.cfg.Policy.Levels(); p.Levels() != have {
		return fmt.Errorf("change archive policy: %w: from %d to %d", ErrLevels, have-1, p.Levels()-1)
	}
	a.cfg.Policy = p
	now := time.Now()
	for _, d := range a.databases {
		d.plan.adopt(p, now)
		a.scheduleLocked(d, now)
	}
	a.wakeUp()
	return nil
}

func (a *Archiver) policy() Policy {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.cfg.Policy
}

// The adopt method makes p the archive policy for this database. It reschedules compaction and the cleanup of
// expired objects to match p. The old and new policies must have the same number of compaction levels.
func (s *planner) adopt(p Policy, now time.Time) {
	s.policy = p
	for l := range s.due {
		if !s.due[l].IsZero() {
			s.due[l] = s.boundary(l, now)
		}
	}
	if !s.sweepAt.IsZero() {
		s.sweepBy(now.Add(p.SweepEvery()))
	}
}
