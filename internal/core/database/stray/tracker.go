package stray

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
)

// pollInterval is how often the files that are not replicas are checked. Replicas cost nothing while the node is idle.
const pollInterval = 2 * time.Second

// Tracker observes a node's files that are not replicas. It is safe for concurrent use.
type Tracker struct {
	databases    *catalog.Set
	stateCurrent func() bool
	termChanged  chan struct{}

	// Role changes and the status use only these fields, because mu is held while files are read.
	term     atomic.Pointer[term]
	member   atomic.Bool
	surveyed atomic.Pointer[[]file]

	mu     vtime.Mutex
	files  map[string]*entry // the local databases that may not be replicas, by name; guarded by mu
	stored record            // guarded by mu
}

// entry is what the tracker remembers about a file.
type entry struct {
	dated, recent bool               // recent is valid once the file has been seen with content
	deletion      walstream.Position // the end of the last deleted database of this name, when the entry was last checked
	stamp         stamp
	accepted      stamp     // of the content that an operator has declared to be no tenant
	changed       time.Time // when the stamp was first seen
	content       dbfile.Rows
	inspected     bool // content and err are the result for this stamp
	err           error
}

// stamp changes with each write to a database file or its WAL.
type stamp [2]struct {
	Size     int64 `json:"size"`
	Modified int64 `json:"modified"`
}

func stampOf(path string) (s stamp) {
	for i, suffix := range []string{"", "-wal"} {
		if info, err := os.Stat(path + suffix); err == nil && info.Size() > 0 {
			s[i].Size, s[i].Modified = info.Size(), info.ModTime().UnixNano()
		}
	}
	return s
}

// file is one observation of a file.
type file struct {
	Facts
	name, path string
	err        error // why the content is unknown
}

// New returns a tracker for a set of databases. stateCurrent reports whether the cluster state has caught up since the
// node started.
func New(databases *catalog.Set, stateCurrent func() bool) *Tracker {
	t := &Tracker{databases: databases, stateCurrent: stateCurrent, termChanged: make(chan struct{}, 1),
		files: map[string]*entry{}}
	t.term.Store(new(term))
	t.surveyed.Store(new([]file))
	return t
}

// BeginTerm records that this node is primary until end is called. Neither blocks.
func (t *Tracker) BeginTerm(epoch uint64) (end func()) {
	began := time.Now()
	t.member.Store(true)
	t.term.Store(&term{Began: began, epoch: epoch})
	notify.Signal(t.termChanged)
	return func() {
		t.term.Store(&term{Began: began, Ended: time.Now(), epoch: epoch})
		notify.Signal(t.termChanged)
	}
}

// adopts reports whether this node replicates any file that it finds, now or as soon as it has started.
func (t *Tracker) adopts() bool { return t.term.Load().running() || t.databases.Cluster.SoleVoter() }

// Run keeps the verdicts for [Tracker.Report] current until ctx is done.
func (t *Tracker) Run(ctx context.Context) {
	var found <-chan struct{} // nil if the databases must be listed again
	for ctx.Err() == nil {
		began, list := time.Now(), found == nil
		if list {
			found = t.databases.Registry.Changed()
		}
		var poll <-chan time.Time
		if !t.refresh(ctx, list) {
			poll = coalesce.After(pollInterval)
		}
		backoff.Throttle(ctx, time.Since(began))
		select {
		case <-ctx.Done():
		case <-poll:
		case <-found:
			found = nil
		case <-t.termChanged:
			found = nil
		}
	}
}

// refresh surveys the files and stores the record. It reports whether nothing is left to poll.
func (t *Tracker) refresh(ctx context.Context, list bool) (settled bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term.Load().running() {
		t.surveyed.Store(new([]file))
		return t.saveLocked()
	}
	if list {
		t.listLocked()
	}
	r := t.databases.Registry
	informed := t.stateCurrent() && r.ScanError() == nil && r.Refusals()[t.databases.Config.DBDir] == ""
	files := t.surveyLocked(ctx, false)
	t.surveyed.Store(&files)
	if informed && !slices.ContainsFunc(files, func(f file) bool { return f.Registered }) {
		t.member.Store(true)
	}
	return t.saveLocked() && len(t.files) == 0 && t.member.Load()
}

// listLocked starts to track the local databases that may not be replicas.
func (t *Tracker) listLocked() {
	for name := range t.databases.Registry.Local() {
		if t.files[name] == nil && t.applies(name) {
			t.files[name] = &entry{deletion: t.databases.Registry.Purged(name).End}
		}
	}
}

// applies reports whether the rule may apply to the file of a local database.
func (t *Tracker) applies(name string) bool {
	s := t.databases
	replica := s.Cluster.State().IsRegistered(name) && !s.Shared.TXLog.Last(name).IsZero()
	return !replica && s.Config.Takes(name) && !s.Unregistered(name) && !s.Registry.Vanished(name)
}

// surveyLocked returns the tracked files that are not harmless, sorted by name.
func (t *Tracker) surveyLocked(ctx context.Context, thorough bool) (all []file) {
	for _, name := range slices.Sorted(maps.Keys(t.files)) {
		if f := t.observeLocked(ctx, name, thorough); Decide(f.Facts) != Harmless {
			all = append(all, f)
		}
	}
	return all
}

// observeLocked collects the facts about a tracked file. Opening a file can disturb the program that is writing it, so
// observeLocked assumes that it has rows, unless the file is recent and either at rest or thorough is set.
func (t *Tracker) observeLocked(ctx context.Context, name string, thorough bool) file {
	e, d, term := t.files[name], t.databases.Peek(name), t.term.Load()
	if r := t.databases.Registry; e != nil && e.recent && (d == nil || d.Missing() || r.Vanished(name)) && r.Unreadable() != nil {
		return file{} // The file may only be out of sight, and must still be recent when it returns.
	}
	if e == nil || d == nil || !t.applies(name) {
		delete(t.files, name)
		return file{}
	}
	f := file{name: name, path: d.Path, Facts: Facts{
		StateCurrent: term.epoch != 0 || t.stateCurrent(), Member: t.member.Load(),
		Registered: t.databases.Cluster.State().IsRegistered(name),
		Opening:    term.running() && opening(d),
	}}
	h, logged := t.databases.Shared.TXLog.LastHeader(name)
	if logged && !e.recent && !t.Orphaned(name) || d.Missing() { // the former is a replica whose registration is on its way
		*e = entry{}
		return file{}
	}
	// A primary does not poll, so an entry can outlast its database. The next file of that name needs its own date.
	if end := t.databases.Registry.Purged(name).End; end != e.deletion {
		e.deletion = end
		e.dated = e.recent
	}
	if !e.dated || logged {
		e.dated, e.recent = true, logged || term.reaches(time.Now())
	}
	f.Recent, f.Content = e.recent, dbfile.WritableRows
	if e.accepted != (stamp{}) && e.accepted == stampOf(d.Path) {
		f.Recent = false
	}
	if f.Recent && h.PageCount <= 1 && (thorough || !f.Registered) { // a follower is working on a registered path
		f.Content, f.err = e.inspect(ctx, d, thorough)
	}
	return f
}

// Accept makes a stranded file count as [Local] until it changes, and returns the verdict that the file had before.
func (t *Tracker) Accept(ctx context.Context, name string) (Verdict, error) {
	defer t.refresh(ctx, false)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.adopts() {
		return Harmless, nil
	}
	t.listLocked()
	f := t.observeLocked(ctx, name, true)
	verdict := Decide(f.Facts)
	if verdict == Stranded {
		t.files[name].accepted = stampOf(f.path)
		if !t.saveLocked() {
			t.files[name].accepted = stamp{}
			return verdict, fmt.Errorf("cannot write %s; see the node's log", t.recordPath())
		}
	}
	return verdict, nil
}

// inspect returns a file's content, and reads the file once per change.
func (e *entry) inspect(ctx context.Context, d *database.Database, now bool) (dbfile.Rows, error) {
	if s := stampOf(d.Path); s != e.stamp {
		e.stamp, e.changed, e.inspected = s, time.Now(), false
	}
	if !now && time.Since(e.changed) < pollInterval/2 {
		return dbfile.WritableRows, nil
	}
	if now || !e.inspected {
		e.content, e.err = d.Unadopted.Inspect(ctx)
		e.inspected = e.err == nil
	}
	return e.content, e.err
}

// Orphaned reports whether this node has logged a database as primary, but has not registered it. A state with a later
// primary has all registrations of a term, so a follower whose state lags is not misled.
func (t *Tracker) Orphaned(name string) bool {
	s, epoch := t.databases.Cluster.State(), uint64(t.databases.Shared.TXLog.Last(name).Epoch)
	return epoch != 0 && (epoch < s.Primary.Epoch || epoch == t.term.Load().epoch) &&
		!s.IsRegistered(name) && !t.databases.Unregistered(name)
}

// Adopting returns the databases with rows that this primary is about to register. If names are given, it checks only
// those. An unreadable directory is no error here, because a primary must be able to leave a failing disk;
// [Tracker.Report] and [Tracker.CheckExit] report it.
func (t *Tracker) Adopting(ctx context.Context, names ...string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(names) == 0 {
		t.databases.Discover()
		t.listLocked()
		names = slices.Sorted(maps.Keys(t.files))
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		d := t.databases.Known(name)
		// Reading a file that the term has rejected could take seconds, during which the writers may be blocked.
		return d != nil && !opening(d) || Decide(t.observeLocked(ctx, name, true).Facts) != Adopting
	})
}

// opening reports whether nothing is known that would keep a primary from opening a database.
func opening(d *database.Database) bool { return d.Progress.NotCreated() || d.Progress.Opening() }

// Supersedes reports whether a follower quarantines another file at the path of a database of the cluster.
func (t *Tracker) Supersedes(name string) bool {
	return t.databases.IsTenant(name) &&
		Decide(Facts{Content: dbfile.WritableRows, Registered: true, Member: t.member.Load()}) == Superseded
}
