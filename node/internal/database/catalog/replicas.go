package catalog

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/walstream/apply"
)

// Missing returns the databases that have no file yet, or only an empty one or a placeholder.
func (s *Set) Missing() (names []string) {
	for _, name := range s.Names() {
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

// UnregisteredWritable returns the unregistered databases whose local file is unfenced, so that an
// application may have written to it.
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

// SyncReplicas makes the logged transactions durable in the databases' own files. Failures are only logged.
func (s *Set) SyncReplicas(ctx context.Context) {
	for _, d := range s.All() {
		if err := d.SyncReplica(ctx); err != nil && ctx.Err() == nil {
			s.Shared.Logger.Warn("cannot sync a database before trimming its log", "database", d.Name, "error", err)
		}
	}
}

// CreatePlaceholders puts an empty read-only database at the path of each missing replica, so that
// applications cannot create their own database there. Failures are only logged.
func (s *Set) CreatePlaceholders() {
	for _, name := range s.Missing() {
		d, err := s.Get(name)
		if err == nil {
			err = d.CreatePlaceholder()
		}
		if err != nil { // Not fatal: the replica can be created without a placeholder.
			s.Shared.Logger.Warn("cannot create a placeholder; "+
				"an application could create its own database at the replica's path", "database", name,
				"error", err)
		}
	}
}

// RemovePlaceholders removes the empty read-only databases that [Set.CreatePlaceholders] created. It is for
// a node that is not a cluster member.
func (s *Set) RemovePlaceholders() {
	for _, d := range s.All() {
		if err := apply.RemovePlaceholder(d.Path); err != nil {
			s.Shared.Logger.Warn("cannot remove a placeholder; applications cannot create a database at this path",
				"database", d.Name, "path", d.Path, "error", err)
		}
	}
}

// Unadopted returns the databases that the operator specified on this node whose file has rows but is not
// replicated yet. It omits unregistered databases.
func (s *Set) Unadopted(ctx context.Context) (names []string) {
	for name := range s.Registry.Local() {
		if d := s.Peek(name); d != nil && !s.unregistered(name) && d.Unadopted(ctx) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
