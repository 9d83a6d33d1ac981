package catalog

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/rootowned"
	"github.com/lsnode/lsnode/node/api"
)

// Status returns the status of each database in the set. It then lists the files and directories that were
// found by scanning but cannot be replicated.
func (s *Set) Status(now time.Time) (all []api.Database) {
	advisor := rootowned.New(s.Config.DataDir)
	all = slices.Grow(all, len(s.All()))
	for _, d := range s.All() {
		one := d.Progress.Status(d.Name, d.Path, now)
		one.Error = advisor.ExplainDatabase(one.Error, d.Path, d.Dir)
		one.Structure = d.Structure.Get().Status()
		if h, ok := s.Shared.TXLog.LastHeader(d.Name); ok {
			one.SizeBytes = int64(h.PageCount) * int64(h.PageSize)
		}
		all = append(all, one)
	}
	for name, why := range s.Registry.Refusals() {
		all = append(all, api.Database{Name: name, State: api.StateRefused, Error: why})
	}
	return all
}

// isPending reports whether a database is expected to become writable but is not yet.
func (s *Set) isPending(name string) bool {
	d := s.Known(name)
	if d == nil {
		return true
	}
	if u := d.Progress.Undecided(); u != nil {
		return u.Blocking
	}
	state := d.Progress.State()
	return state != api.StatePrimary && state.Replicated()
}

// Dirs returns the data directory, followed by the directory of each database file. The result may contain
// duplicates.
func (s *Set) Dirs() []string {
	dirs := []string{s.Config.DataDir}
	for _, d := range s.All() {
		dirs = append(dirs, filepath.Dir(d.Target()))
	}
	// Also include the directories of databases that are not open yet. Elections use this list to check for a
	// full disk, and the first election can happen before any database is opened.
	for _, name := range s.Names() {
		if path, ok := s.Registry.Lookup(name); ok && s.Known(name) == nil {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return dirs
}
