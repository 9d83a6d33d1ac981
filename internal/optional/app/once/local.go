package once

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/api"
)

const (
	localVersion = 1
	maxLocalDirs = 8
)

// Local is a node's own record of the tasks, the file tasks.json. Raft replays its log only under a leader, so a
// node that restarts without a quorum learns from this file which tasks are done. Losing the file only makes a
// request wait for the cluster. Local is safe for concurrent use.
type Local struct {
	path   string
	logger *slog.Logger

	mu      sync.Mutex
	file    localFile
	unsaved bool
}

type localFile struct {
	Version int               `json:"version"`
	Cluster string            `json:"cluster"`
	History state.TaskHistory `json:"history"`
	Uses    map[string]use    `json:"uses,omitempty"` // by task ID
}

// use records the working directories in which a task was reported as done on this host. Hosts may keep a release
// at different paths, so only this record shows that a host's directory has changed.
type use struct {
	Dirs   []string `json:"dirs"`   // the first directory, followed by the most recent others
	Newest string   `json:"newest"` // the result of newestDir when the last of them was added
	// Portable supplies [state.Task.Portable] for a task that an older version has recorded.
	Portable string `json:"portable,omitempty"`
	// Live is the directory in which the application runs. It is empty from a deploy until the task is done.
	Live string `json:"live,omitempty"`
	// Intact maps each of Dirs to the last time at which it is known to have held the release.
	Intact map[string]time.Time `json:"intact,omitempty"`
}

// intactNow returns a copy of u which records that dir holds the release now.
func (u use) intactNow(dir string) use {
	intact := map[string]time.Time{}
	maps.Copy(intact, u.Intact)
	intact[dir] = time.Now()
	maps.DeleteFunc(intact, func(dir string, _ time.Time) bool { return !slices.Contains(u.Dirs, dir) })
	u.Intact = intact
	return u
}

// newestDir returns the last directory in which the task succeeded for the first time, on any host.
func newestDir(t state.Task) string {
	if len(t.Dirs) == 0 {
		return ""
	}
	return t.Dirs[len(t.Dirs)-1]
}

// OpenLocal reads the record in dataDir. It ignores a record that is damaged or belongs to another cluster.
func OpenLocal(dataDir, cluster string, logger *slog.Logger) *Local {
	l := &Local{path: filepath.Join(dataDir, "tasks.json"), logger: logger}
	err := durable.ReadJSON(l.path, localVersion, &l.file)
	if err != nil {
		logger.Warn("ignoring this node's record of lsnode once", "error", err)
	}
	if err != nil || l.file.Cluster != cluster {
		l.file = localFile{Version: localVersion, Cluster: cluster}
	}
	return l
}

// Follow keeps the record up to date until ctx is done.
func (l *Local) Follow(ctx context.Context, h Host) {
	for {
		changed := h.Changed()
		if h.Current() {
			l.update(h, "", "", "")
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// history returns the stored tasks, or fallback if there are none.
func (l *Local) history(fallback *state.State) *state.State {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.file.History.Tasks) == 0 {
		return fallback
	}
	return l.file.History.State()
}

func (l *Local) use(id string) use {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.Uses[id]
}

// resolve returns the ID of a request's task. That is the request's own ID, unless the release is known only under an
// ID that was computed with another interpreter.
func (l *Local) resolve(s *state.State, req api.Once) string {
	if _, known := s.Task(req.ID); known || req.Portable == "" {
		return req.ID
	}
	for _, t := range slices.Backward(s.Tasks) {
		if t.Portable == req.Portable || l.use(t.ID).Portable == req.Portable {
			return t.ID
		}
	}
	return req.ID
}

// enter records that the application starts in dir, and so has left its other directories. Whatever it wrote there
// is thus no sign of a new release. intact means that dir still holds the release for which task id was done.
func (l *Local) enter(id, dir string, intact bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed := false
	for task, u := range l.file.Uses {
		live := u.Live
		if live != "" && live != dir {
			u = u.intactNow(live)
			u.Live = ""
		}
		if task == id && intact {
			u.Live = dir
		} else if task == id {
			u.Live = ""
		}
		l.file.Uses[task], changed = u, changed || u.Live != live
	}
	if changed {
		l.saveLocked()
	}
}

// update stores the host's tasks, if its state is current. Unless dir is empty, it also records that task id is done
// for a caller in that directory, with the given [Release.Portable].
func (l *Local) update(h Host, id, dir, portable string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f, changed := &l.file, false
	if h.Current() {
		history := h.State().TaskHistory()
		changed = len(history.Tasks) > 0 && !history.Equal(f.History)
		f.History = history
	}
	s := f.History.State()
	if t, ok := s.Task(id); ok && dir != "" && !slices.Contains(f.Uses[id].Dirs, dir) {
		dirs := append(slices.Clone(f.Uses[id].Dirs), dir)
		if len(dirs) > maxLocalDirs {
			dirs = slices.Delete(dirs, 1, 2)
		}
		if f.Uses == nil {
			f.Uses = map[string]use{}
		}
		u := f.Uses[id]
		u.Dirs, u.Newest = dirs, newestDir(t)
		f.Uses[id], changed = u, true
	}
	if u, ok := f.Uses[id]; ok && dir != "" && (u.Live != dir || u.Intact[dir].IsZero()) {
		u.Live = dir
		f.Uses[id], changed = u.intactNow(dir), true
	}
	if u, ok := f.Uses[id]; ok && portable != "" && u.Portable != portable {
		u.Portable = portable
		f.Uses[id], changed = u, true
	}
	if !changed && (!l.unsaved || id == "") { // after a failure, each request retries the write
		return
	}
	maps.DeleteFunc(f.Uses, func(id string, _ use) bool { _, known := s.Task(id); return !known })
	l.saveLocked()
}

func (l *Local) saveLocked() {
	text, err := json.Marshal(l.file)
	if err == nil {
		err = durable.WriteFile(l.path, text, 0o600)
	}
	if l.unsaved = err != nil; l.unsaved {
		l.logger.Warn("cannot store this node's record of lsnode once; after a restart, it will wait for a majority",
			"error", err)
	}
}
