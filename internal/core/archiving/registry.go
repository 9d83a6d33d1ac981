package archiving

import (
	"maps"
	"slices"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/layout"
)

// Names implements [archiver.Registry].
func (a *archiverNode) Names() (names []string, changed <-chan struct{}) {
	changed = a.archives.Cluster.Changed()
	s := a.archives.Cluster.State()
	return slices.AppendSeq(slices.Concat(s.Databases, s.Unregistered), maps.Keys(s.Deleted)), changed
}

// Registration implements [archiver.Registry].
func (a *archiverNode) Registration(name string) archiver.Registration {
	s := a.archives.Cluster.State()
	r := archiver.Registration{Deleted: s.Deleted[name]}
	switch {
	case s.IsRegistered(name):
		r.Kind = layout.Registered
	case s.IsUnregistered(name):
		r.Kind = layout.Unregistered
	case !r.Deleted.IsZero():
		r.Kind = layout.Deleted
	}
	return r
}

// Valid implements [archiver.Registry].
func (a *archiverNode) Valid() bool { return a.term.Valid() }
