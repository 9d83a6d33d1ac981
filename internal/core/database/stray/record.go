package stray

import (
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// Window is how long after a term an application may still act as if this host were primary, as a long import does.
const Window = time.Hour

const recordVersion = 1

// record is the content of DATA-DIR/stray.json. Only a node with a watched directory stores it.
type record struct {
	Version   int      `json:"version"`
	Cluster   string   `json:"cluster"`
	Directory string   `json:"directory"`
	Member    bool     `json:"member"`
	Term      term     `json:"term,omitzero"`
	Recent    []string `json:"recent,omitempty"` // database names; see [Facts.Recent]
	// Accepted is a subset of Recent, so a version that ignores it reports those files again.
	Accepted map[string]stamp `json:"accepted,omitempty"`
}

// term is this node's last term as primary. The zero value means that it has had none.
type term struct {
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	epoch uint64    // zero for the term of an earlier process
}

func (t term) running() bool { return !t.Began.IsZero() && t.Ended.IsZero() }

// reaches reports whether the term or its [Window] lasts until the given time.
func (t term) reaches(at time.Time) bool { return t.running() || at.Before(t.Ended.Add(Window)) }

// covers reports whether a file that was found at startup may have appeared during the term or its [Window].
func (t term) covers(created time.Time) bool {
	return t.reaches(time.Now()) || created.After(t.Began) && t.reaches(created)
}

func (t *Tracker) recordPath() string { return filepath.Join(t.databases.Config.DataDir, "stray.json") }

// Load restores the tracker's state, and dates the files that exist. Call it after the node has entered its cluster,
// and before it takes a role. wasVoter is set if the node was a voter before this start.
func (t *Tracker) Load(wasVoter bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := durable.ReadJSON(t.recordPath(), recordVersion, &t.stored); err != nil {
		t.databases.Shared.Logger.Warn("cannot tell which files appeared while this node was primary", "error", err)
		t.stored, wasVoter = record{}, false
	}
	switch r := t.stored; {
	case r.Version == 0: // Older versions store no record. A voter has caught up with all databases once.
		t.member.Store(wasVoter)
	case r.Cluster == t.databases.Cluster.ID():
		t.member.Store(r.Member && r.Directory == t.databases.Config.DBDir)
		if r.Term.running() { // After a crash, nothing has told the application that the term is over.
			r.Term.Ended = time.Now()
		}
		t.term.Store(&r.Term)
		for _, name := range r.Recent {
			t.files[name] = &entry{dated: true, recent: true, accepted: r.Accepted[name]}
		}
	}
	t.listLocked()
	for name, e := range t.files {
		if e.dated || !t.databases.Shared.TXLog.Last(name).IsZero() {
			continue
		}
		if d := t.databases.Peek(name); d != nil && !d.Missing() {
			// A file that is configured by name is no signup. The operator may be adding it to one host after another.
			e.dated, e.recent = true, t.databases.IsTenant(name) && t.term.Load().covers(dbfile.CreatedAt(d.Path))
		}
	}
	t.saveLocked()
}

// saveLocked stores the record if it has changed, and reports whether the stored one is current.
func (t *Tracker) saveLocked() bool {
	r := record{Version: recordVersion, Cluster: t.databases.Cluster.ID(), Directory: t.databases.Config.DBDir,
		Member: t.member.Load(), Term: *t.term.Load()}
	for _, name := range slices.Sorted(maps.Keys(t.files)) {
		if t.files[name].recent {
			r.Recent = append(r.Recent, name)
		}
		if accepted := t.files[name].accepted; accepted != (stamp{}) {
			if r.Accepted == nil {
				r.Accepted = map[string]stamp{}
			}
			r.Accepted[name] = accepted
		}
	}
	if r.Directory == "" || reflect.DeepEqual(r, t.stored) {
		return true
	}
	if err := durable.WriteJSON(t.recordPath(), r, 0o600); err != nil {
		t.databases.Shared.Logger.Warn("cannot record which files appeared while this node was primary", "error", err)
		return false
	}
	t.stored = r
	return true
}
