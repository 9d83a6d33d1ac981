package state

import (
	"maps"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// Limits on the records that relate tasks to the databases' histories. Whatever exceeds them is forgotten in a way
// that never causes a task to run again.
const (
	maxSpans        = 20_000 // in all tasks together, except that the newest one with spans keeps them
	maxSpansPerTask = 8      // for one database
	maxTaskDirs     = 8
)

// Span is the range of commits that a successful attempt at a task added to one database: those after From, up to and
// including To. It also covers the commits that other writers made meanwhile.
//
// No rollback can go back before the zero Span, so that value stands for changes that count as permanent.
type Span struct {
	From walstream.TXID `json:"from,omitzero"`
	To   walstream.TXID `json:"to,omitzero"`
	// Incomplete means that the range may hold only some of the attempt's changes.
	Incomplete bool `json:"incomplete,omitempty"`
	// Lost means that a recovery discarded the whole range, so that its TXIDs now belong to other commits.
	Lost bool `json:"lost,omitempty"`
}

// Effect tells how much of a finished task's changes the databases contain now.
type Effect int

// The effects. They are bits, so that combining different ones with | yields EffectPartial.
const (
	EffectApplied Effect = 1
	EffectUndone  Effect = 2
	EffectPartial        = EffectApplied | EffectUndone // some of the changes, or it is unknown which
)

// Effect returns the effect of a successful task on the databases that it changed, and the sorted names of those
// that lack changes. A task that changed no database, or whose changes are not recorded, stays applied.
func (s *State) Effect(t Task) (_ Effect, lacking []string) {
	var all Effect
	rollbacks := s.rollbacksByDatabase()
	for db, spans := range t.spans() {
		if !s.Deleted[db].IsZero() && !s.IsRegistered(db) && !s.IsUnregistered(db) {
			continue
		}
		e := effectOf(spans, rollbacks[db])
		if all |= e; e != EffectApplied {
			lacking = append(lacking, db)
		}
	}
	if all == 0 {
		return EffectApplied, nil
	}
	slices.Sort(lacking)
	return all, lacking
}

// effectOf returns a task's effect on one database. One applied attempt is enough.
func effectOf(spans []Span, rollbacks []Rollback) (all Effect) {
	for _, span := range spans {
		e := span.effect(rollbacks)
		if e == EffectApplied {
			return e
		}
		all |= e
	}
	return all
}

// effect traces the database's content back through its rollbacks, newest first. A rollback replaces the content
// with that of an earlier commit, so the trace continues there and skips the rollbacks in between. That makes a
// rollback of a rollback reapply the span. The trace follows both outcomes of a pending rollback.
func (span Span) effect(rollbacks []Rollback) (e Effect) {
	if span.Lost {
		return EffectUndone
	}
	traces := []walstream.TXID{^walstream.TXID(0)} // the commits from which the current content may descend
	for _, r := range slices.Backward(rollbacks) {
		if r.At <= span.To {
			break
		}
		later := func(at walstream.TXID) bool { return at >= r.At }
		if !slices.ContainsFunc(traces, later) {
			continue
		}
		if !r.Pending {
			traces = slices.DeleteFunc(traces, later)
		}
		traces = append(traces, r.To)
	}
	for _, at := range traces {
		switch {
		case at >= span.To && !span.Incomplete:
			e |= EffectApplied
		case at <= span.From:
			e |= EffectUndone
		default:
			e |= EffectPartial
		}
	}
	return e
}

// spans returns t.Changes. For a task that an older binary recorded, it derives them from the bookmarks. The result
// must not be modified.
func (t Task) spans() map[string][]Span {
	if t.Changes != nil || t.End != TaskDone {
		return t.Changes
	}
	spans := map[string][]Span{}
	for db, span := range changed(t.Start(), txidsOf(t.After)) {
		spans[db] = []Span{span}
	}
	return spans
}

// Start returns each database's last TXID before the task's latest attempt, or nil if that is not recorded.
func (t Task) Start() map[string]walstream.TXID {
	if t.From != nil || t.Contents != "" {
		return t.From
	}
	return txidsOf(t.Before)
}

// Positions returns the positions that a replica must reach to contain the task's last attempt, if that succeeded.
// They have no checksums. For more than [MaxTaskDatabases] databases, they cover only the changed ones.
func (t Task) Positions() map[string]Position {
	all := map[string]Position{}
	for db, bookmark := range t.After {
		pos, _ := walstream.ParseBookmark(bookmark)
		all[db] = Position{Epoch: pos.Epoch, TXID: pos.TXID}
	}
	if len(t.After) == 0 && t.End == TaskDone {
		for db, spans := range t.Changes {
			if len(spans) > 0 && spans[len(spans)-1].To > 0 {
				all[db] = Position{Epoch: walstream.Epoch(t.Epoch), TXID: spans[len(spans)-1].To}
			}
		}
	}
	return all
}

func txidsOf(bookmarks map[string]string) map[string]walstream.TXID {
	txids := make(map[string]walstream.TXID, len(bookmarks))
	for db, bookmark := range bookmarks {
		pos, _ := walstream.ParseBookmark(bookmark) // "" is a database that does not exist, and yields zero
		txids[db] = pos.TXID
	}
	return txids
}

// changed returns a span for each database that has advanced. It returns none if the start is unknown.
func changed(from, to map[string]walstream.TXID) map[string]Span {
	spans := map[string]Span{}
	for db, end := range to {
		if from != nil && end > from[db] {
			spans[db] = Span{From: from[db], To: end}
		}
	}
	return spans
}

// changesAfter returns the value of t.Changes after an attempt has succeeded with the databases at the given TXIDs.
func (s *State) changesAfter(t Task, to map[string]walstream.TXID) map[string][]Span {
	added, rollbacks := changed(t.Start(), to), s.rollbacksByDatabase()
	all := map[string][]Span{}
	for db, spans := range t.Changes {
		if _, again := added[db]; !again && effectOf(spans, rollbacks[db]) != EffectApplied {
			spans = []Span{{}} // the command has succeeded without restoring these changes, so it does not need them
		}
		all[db] = spans
	}
	for db, span := range added {
		spans := append(slices.Clone(all[db]), span)
		if len(spans) > maxSpansPerTask {
			spans = spans[1:]
			spans[0] = Span{From: min(all[db][0].From, spans[0].From), To: max(all[db][0].To, spans[0].To), Incomplete: true}
		}
		all[db] = spans
	}
	return all
}

// trimSpans forgets the changes of the oldest tasks beyond maxSpans, which then stay done permanently. s.Tasks must
// be a private copy.
func (s *State) trimSpans() {
	size := 0
	for i, t := range slices.Backward(s.Tasks) {
		if s.TaskRuns(t) {
			continue
		}
		before := size
		if size += len(t.Changes) + len(t.From); size > maxSpans && before > 0 {
			s.Tasks[i] = t.WithoutChanges()
		}
	}
}

// WithoutChanges returns t without its per-database TXIDs, to save space. No rollback undoes such a task.
func (t Task) WithoutChanges() Task {
	t.Changes, t.From = map[string][]Span{}, nil
	return t
}

// editSpans replaces each task's spans for the databases that edit selects by returning true. It reports whether
// there were any.
func (s *State) editSpans(edit func(t Task, db string, spans []Span) ([]Span, bool)) (edited bool) {
	s.Tasks = slices.Clone(s.Tasks)
	for i, t := range s.Tasks {
		old := t.spans()
		var next map[string][]Span
		for db, spans := range old {
			if spans, ok := edit(t, db, spans); ok {
				if next == nil {
					next = maps.Clone(old)
				}
				next[db] = spans
			}
		}
		if next != nil {
			s.Tasks[i].Changes, edited = next, true
		}
	}
	return edited
}

// untrackDatabase makes the tasks' changes to an unregistered database count as permanent. A file that is
// registered under the name later may or may not contain them.
func (s *State) untrackDatabase(name string) {
	s.editSpans(func(_ Task, db string, _ []Span) ([]Span, bool) { return []Span{{}}, db == name })
	for i, t := range s.Tasks {
		if _, ok := t.After[name]; ok {
			s.Tasks[i].Changes, s.Tasks[i].After = t.spans(), maps.Clone(t.After)
			delete(s.Tasks[i].After, name)
		}
	}
	s.Rollbacks = slices.DeleteFunc(slices.Clone(s.Rollbacks), func(r Rollback) bool { return r.Database == name })
}

// truncateTasks records that a recovery continues the databases from the given positions, and discards all later
// commits.
func (s *State) truncateTasks(ends map[string]Position) {
	edited := s.editSpans(func(t Task, db string, spans []Span) ([]Span, bool) {
		end, ok := ends[db]
		// A position in a later epoch than the task's descends from the task's commits.
		if !ok || uint64(end.Epoch) > t.Epoch || !slices.ContainsFunc(spans, func(x Span) bool { return x.To > end.TXID }) {
			return nil, false
		}
		spans = slices.Clone(spans)
		for i, span := range spans {
			switch {
			case span.To <= end.TXID:
			case span.From >= end.TXID:
				spans[i] = Span{Lost: true}
			default:
				spans[i] = Span{From: span.From, To: end.TXID, Incomplete: true}
			}
		}
		return spans, true
	})
	s.Rollbacks = slices.DeleteFunc(slices.Clone(s.Rollbacks), func(r Rollback) bool {
		end, ok := ends[r.Database]
		return ok && r.At > end.TXID
	})
	if edited {
		s.Rewinds++
	}
}
