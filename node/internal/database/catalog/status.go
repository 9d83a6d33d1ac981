package catalog

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/ownership"
)

// Status describes all databases of this node.
func (s *Set) Status(now time.Time) (all []api.Database) {
	advisor := ownership.New(s.Config.DataDir)
	for _, d := range s.All() {
		one := d.Progress.Status(d.Name, d.Path, now)
		one.Error = advisor.ExplainDatabase(one.Error, d.Path, d.Dir)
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

// Writable tells whether every database that can be is open for writing.
func (s *Set) Writable() bool { return s.lastClosed() == "" }

// lastClosed returns the last by name of the databases that can be open for writing and are not;
// "" if all are.
func (s *Set) lastClosed() string {
	for _, name := range slices.Backward(s.Names()) {
		if s.isClosed(name) {
			return name
		}
	}
	return ""
}

// isClosed tells whether a database can be open for writing and is not.
func (s *Set) isClosed(name string) bool {
	d := s.Known(name)
	if d == nil {
		return true
	}
	if u := d.Progress.Undecided(); u != nil {
		return u.Blocking
	}
	state := d.Progress.Status(name, d.Path, time.Now()).State
	return state != api.StatePrimary && state.Replicated()
}

// Dirs returns the directories that this node writes to, the data dir first. Some may be there
// several times.
func (s *Set) Dirs() []string {
	dirs := []string{s.Config.DataDir}
	for _, d := range s.All() {
		dirs = append(dirs, filepath.Dir(d.Path))
	}
	// The first election after a start may come before any database is opened.
	for _, name := range s.Names() {
		if path, ok := s.Registry.Where(name); ok && s.Known(name) == nil {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return dirs
}
