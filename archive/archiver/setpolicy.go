package archiver

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
)

// Policy says how often what is written, and how long it is kept.
type Policy = policy.Policy

// ErrLevels: a policy with another number of levels can't be taken within a term.
var ErrLevels = errors.New("the number of levels to merge into can't change while a node is primary")

// SetPolicy has the archiver go on by another policy, valid and with its defaults:
// what is waited for is due by it from now on. It wraps [ErrLevels], and nothing
// has changed, if the policy merges into more or fewer levels than the one before.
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

// adopt: another policy holds, of as many levels.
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
