package catalog

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/walstream/apply"
)

// Missing returns the databases of which nothing is at their places yet.
func (s *Set) Missing() (names []string) {
	for _, name := range s.Names() {
		if d, err := s.Get(name); err == nil && d.Missing() {
			names = append(names, name)
		}
	}
	return names
}

// Lacking returns the databases of which this node has a log and no copy to go on from.
func (s *Set) Lacking() (names []string) {
	for _, name := range s.Shared.TXLog.Databases() {
		if d := s.At(name); d == nil || d.LacksReplica() {
			names = append(names, name)
		}
	}
	return names
}

// Used returns the unregistered databases of which this node has an ordinary file: an application may
// have written to it since.
func (s *Set) Used(ctx context.Context) (names []string) {
	for _, name := range s.Cluster.State().Unregistered {
		if path, ok := s.Registry.Where(name); ok {
			if ordinary, _ := apply.Ordinary(ctx, path, s.Config.Embedded); ordinary {
				names = append(names, name)
			}
		}
	}
	return names
}

// SyncCopies makes what the log holds durable in the databases' own files, as far as that can be done.
func (s *Set) SyncCopies(ctx context.Context) {
	for _, d := range s.All() {
		if err := d.SyncReplica(ctx); err != nil && ctx.Err() == nil {
			s.Shared.Logger.Warn("make a database durable whose log is to be shortened", "database", d.Name, "error", err)
		}
	}
}

// HoldPlaces keeps applications of a node that is to follow from making databases of their
// own where its copies are to be.
func (s *Set) HoldPlaces() {
	for _, name := range s.Missing() {
		d, err := s.Get(name)
		if err == nil {
			err = d.CreatePlaceholder()
		}
		if err != nil { // the copy is tried nonetheless
			s.Shared.Logger.Warn("an application can make a database of its own where a copy is to be", "database", name,
				"error", err)
		}
	}
}

// GiveBackPlaces undoes holdPlaces on a node that is no member.
func (s *Set) GiveBackPlaces() {
	for _, d := range s.All() {
		if err := apply.GiveBack(d.Path); err != nil {
			s.Shared.Logger.Warn("applications can't make a database here", "database", d.Name, "path", d.Path, "error", err)
		}
	}
}

// Unadopted returns the databases that this node's operator named, and that have a file with
// rows here and no log.
func (s *Set) Unadopted(ctx context.Context) (names []string) {
	for name := range s.Registry.Local() {
		if d := s.At(name); d != nil && !s.unregistered(name) && d.Unadopted(ctx) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
