package catalog

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/walstream/apply"
)

// Missing returns the databases that have no file yet. An empty file counts as missing, and so does a
// placeholder (an empty read-only database that reserves a replica's path).
func (s *Set) Missing() (names []string) {
	all := s.Names()
	s.Registry.AssignPaths(all)
	for _, name := range all {
		if d, err := s.Get(name); err == nil && d.Missing() {
			names = append(names, name)
		}
	}
	return names
}

// WithoutReplica returns the databases for which this node has a log but no usable replica.
func (s *Set) WithoutReplica() (names []string) {
	for _, name := range s.Shared.TXLog.Databases() {
		if d := s.Peek(name); d == nil || d.LacksReplica() {
			names = append(names, name)
		}
	}
	return names
}

// UnregisteredWritable returns the databases that were removed from replication and whose local file is
// writable. An application may have written to those files.
func (s *Set) UnregisteredWritable(ctx context.Context) (names []string) {
	for _, name := range s.Cluster.State().Unregistered {
		if path, ok := s.Registry.Lookup(name); ok {
			if ordinary, _ := apply.Ordinary(ctx, path, s.Config.Embedded); ordinary {
				names = append(names, name)
			}
		}
	}
	return names
}

// CreatePlaceholders puts an empty read-only database at the path of each missing replica, so that applications
// cannot create their own database there. It skips a path that already has a file, a -wal or a -journal.
// Failures are only logged.
func (s *Set) CreatePlaceholders() {
	for _, name := range s.Missing() {
		d, err := s.Get(name)
		if err == nil {
			err = d.CreatePlaceholder()
		}
		// Only log the error, because replication works without a placeholder file.
		if err != nil {
			s.Shared.Logger.Warn("cannot create a placeholder; "+
				"an application could create its own database at the replica's path", "database", name,
				"error", err)
		}
	}
}

// RemovePlaceholders removes the empty read-only databases that [Set.CreatePlaceholders] created. It is called
// when the node fails to start or to join a cluster.
func (s *Set) RemovePlaceholders() {
	for _, d := range s.All() {
		if err := d.RemovePlaceholder(); err != nil {
			s.Shared.Logger.Warn("cannot remove a placeholder; applications cannot create a database at this path",
				"database", d.Name, "path", d.Path, "error", err)
		}
	}
}

// Unadopted returns the databases whose local file has rows but is not replicated yet. It considers only the
// databases that the operator specified on this node, and omits those that were removed from replication.
func (s *Set) Unadopted(ctx context.Context) (names []string) {
	for name := range s.Registry.Local() {
		if d := s.Peek(name); d != nil && !s.Unregistered(name) && d.Unadopted.IsCandidate(ctx) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
