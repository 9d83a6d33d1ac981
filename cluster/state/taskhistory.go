package state

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// maxRollbacks limits State.Rollbacks. Dropping the oldest one can only make a task count as applied.
const maxRollbacks = 20_000

// TaskHistory is the part of the state that tells which tasks the databases contain. Each node and the archive
// store a copy, for the times when Raft is unavailable or lost.
type TaskHistory struct {
	Tasks     []Task     `json:"tasks,omitempty"`
	Rollbacks []Rollback `json:"rollbacks,omitempty"`
	Rewinds   uint64     `json:"rewinds,omitempty"`
}

// TaskHistory returns the state's fields of the same names.
func (s *State) TaskHistory() TaskHistory { return TaskHistory{s.Tasks, s.Rollbacks, s.Rewinds} }

// State returns a state that has nothing but the history.
func (h TaskHistory) State() *State {
	return &State{Version: Version, Tasks: h.Tasks, Rollbacks: h.Rollbacks, Rewinds: h.Rewinds}
}

// Equal reports whether the histories are the same. It is fast if they come from states between which no task has
// changed, because those share their slices.
func (h TaskHistory) Equal(other TaskHistory) bool { return reflect.DeepEqual(h, other) }

// Rollback records that a database's content was replaced with that of an earlier commit. It is also the Raft command
// that adds the record, or updates the one with the same ID.
//
// A rollback is recorded as pending before its commit, and again afterwards. A crash in between thus leaves the
// affected tasks in doubt, instead of wrongly applied or undone.
type Rollback struct {
	ID       string         `json:"id"`
	Database string         `json:"database"`
	To       walstream.TXID `json:"to"` // the commit whose content was restored
	At       walstream.TXID `json:"at"` // the rollback's own commit; while pending, the lowest that it can be
	Pending  bool           `json:"pending,omitempty"`
	Canceled bool           `json:"canceled,omitempty"` // in a command: the database is unchanged, so drop the record
}

func (s *State) recordRollback(r Rollback) error {
	if r.ID == "" || len(r.ID) > maxTaskText || !walstream.ValidName(r.Database) || r.To >= r.At {
		return fmt.Errorf("record rollback of %.64q from %d to %d: %w", r.Database, r.At, r.To, ErrInvalid)
	}
	s.Rollbacks = slices.DeleteFunc(slices.Clone(s.Rollbacks), func(o Rollback) bool { return o.ID == r.ID })
	s.ExtendedTasks = true
	if r.Canceled {
		return nil
	}
	s.Rollbacks = append(s.Rollbacks, r)
	s.Rollbacks = s.Rollbacks[max(0, len(s.Rollbacks)-maxRollbacks):]
	s.Rewinds++
	return nil
}

func (s *State) rollbacksByDatabase() map[string][]Rollback {
	all := map[string][]Rollback{}
	for _, r := range s.Rollbacks {
		all[r.Database] = append(all[r.Database], r)
	}
	return all
}

// RollbackAffectsTasks reports whether a rollback of db to the given commit must be recorded, because it goes back
// past a task's changes or past a recorded rollback.
func (s *State) RollbackAffectsTasks(db string, to walstream.TXID) bool {
	return slices.ContainsFunc(s.Rollbacks, func(r Rollback) bool { return r.Database == db && (r.At > to || r.Pending) }) ||
		slices.ContainsFunc(s.Tasks, func(t Task) bool {
			return slices.ContainsFunc(t.spans()[db], func(span Span) bool { return span.To > to })
		})
}

// UndoneBy returns the tasks from which a rollback of db to the given commit would remove changes. It also returns
// the state after that rollback.
func (s *State) UndoneBy(db string, to walstream.TXID) (undone []Task, after *State) {
	next := *s
	next.Rollbacks = append(slices.Clip(s.Rollbacks), Rollback{Database: db, To: to, At: ^walstream.TXID(0)})
	was, will := s.rollbacksByDatabase()[db], next.rollbacksByDatabase()[db]
	for _, t := range s.Tasks {
		if slices.ContainsFunc(t.spans()[db], func(span Span) bool {
			return span.effect(was) != EffectUndone && span.effect(will) != EffectApplied && span.To > to
		}) {
			undone = append(undone, t)
		}
	}
	return undone, &next
}

// Restored adapts a history from the archive to the databases that a disaster recovery has restored.
//
// The restored map holds their positions. The unregistered function selects the databases that were left out on
// purpose. If outdated is set, a later primary may have run tasks without updating the history.
func (h TaskHistory) Restored(restored map[string]Position, unregistered func(db string) bool, outdated bool) TaskHistory {
	s := h.State()
	s.truncateTasks(restored)
	s.editSpans(func(_ Task, db string, _ []Span) ([]Span, bool) {
		if _, ok := restored[db]; ok {
			return nil, false
		}
		// A database that never reached the archive may be missing, or may have been copied to the host.
		return []Span{{Incomplete: !unregistered(db)}}, true
	})
	for i, t := range s.Tasks {
		t.Changes = t.spans()
		after := map[string]string{}
		for db, bookmark := range t.After {
			if _, ok := restored[db]; ok {
				after[db] = bookmark
			}
		}
		if t.After = after; outdated && t.End == TaskDone {
			effect, _ := s.Effect(t)
			t.InDoubt = t.InDoubt || effect != EffectApplied
		}
		if t.End == "" {
			t.End, t.InDoubt = TaskCutOff, true
		}
		s.Tasks[i] = t
	}
	return s.TaskHistory()
}

// restoreTasks installs the history of the cluster that this one continues.
func (s *State) restoreTasks(h TaskHistory) error {
	if s.Primary.Epoch != 0 {
		return fmt.Errorf("restore the tasks: %w: the cluster already has a primary", ErrInvalid)
	}
	s.Tasks, s.Rollbacks, s.Rewinds, s.ExtendedTasks = h.Tasks, h.Rollbacks, h.Rewinds, true
	return nil
}
