package archiver

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/walstream"
)

// Policy specifies how often the archive is written and how long its objects are retained.
type Policy = policy.Policy

// ErrLevels is returned for an attempt to change the number of compaction levels within a term.
var ErrLevels = errors.New("the number of compaction levels cannot change while the node is primary")

// SetPolicy switches to p, which must be valid as [Config.Policy], and reschedules pending jobs
// accordingly. If p has a different number of compaction levels, nothing changes and the error wraps
// [ErrLevels].
func (a *Archiver) SetPolicy(p Policy) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if have := a.cfg.Policy.Levels(); p.Levels() != have {
		return fmt.Errorf("change archive policy: %w: from %d to %d", ErrLevels, have-1, p.Levels()-1)
	}
	if reflect.DeepEqual(p, a.cfg.Policy) {
		return nil
	}
	retentionChanged := p.Retention != a.cfg.Policy.Retention || !slices.Equal(p.Detail, a.cfg.Policy.Detail)
	if p.Retention < a.cfg.Policy.Retention {
		a.shortened = time.Now()
	}
	a.cfg.Policy = p
	a.replanLocked(retentionChanged)
	return nil
}

// HoldAll is the value of [Config.Hold] under which nothing expires.
const HoldAll = ^walstream.Epoch(0)

// SetHold changes [Config.Hold]. The change also applies to deletions that are already scheduled.
func (a *Archiver) SetHold(epoch walstream.Epoch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if epoch < a.cfg.Hold {
		a.shortened = time.Now()
	}
	if epoch != a.cfg.Hold {
		a.cfg.Hold = epoch
		a.replanLocked(true)
	}
}

// replanLocked passes the policy and the hold to the planners. If sweep is true, it also schedules a search for
// expired objects in each archived database, staggered like the checks at the start of a term.
func (a *Archiver) replanLocked(sweep bool) {
	now := time.Now()
	at := now.Add(proveFirst)
	for _, d := range a.databases {
		d.plan.adopt(a.cfg.Policy, now)
		if d.plan.hold = a.cfg.Hold; sweep && d.plan.report().TXID != 0 {
			at = at.Add(proveFirstEach)
			d.plan.sweepBy(at)
		}
		a.scheduleLocked(d, now)
	}
	a.wakeUp()
}

// Retention returns how long deleted or superseded data must stay restorable. If ok is false, a hold is in force
// and the period is not final, so the caller must delete nothing by age.
func (a *Archiver) Retention() (period time.Duration, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.cfg.Policy.Retention, a.cfg.Hold == 0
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
