package catalog

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// FileName returns how a database's file is called on this node.
func (s *Set) FileName(name string) string {
	path, _ := s.Registry.Where(name)
	return config.FileName(name, path)
}

// ArchivedName returns how a database's file is to be called where it is restored.
func (s *Set) ArchivedName(name string) string {
	return cmp.Or(s.Registry.File(name), s.FileName(name))
}

// NameFiles makes the cluster know how files are called that a node of an earlier version has
// registered, and says which copies here are called otherwise, until ctx ends.
func (s *Set) NameFiles(ctx context.Context) error {
	tried, told := map[string]string{}, map[string]bool{} // tried: under which primary
	for {
		changed, looked := s.Cluster.Changed(), time.Now()
		for _, name := range s.Cluster.State().Databases {
			at, want, misnamed := s.Registry.Misnamed(name)
			if misnamed && !told[name] {
				told[name] = true
				s.Shared.Logger.Warn("a copy is called otherwise than the database's file where it was registered: an application that opens that name here finds nothing, "+
					"or makes a database that is not replicated. Stop lsnode on this host, rename the copy and its -wal, and start it again; "+
					"if there is a file of the right name, look first whether it has rows that you need, and move it away",
					"database", name, "path", at, "right", want)
			}
			primary := s.Cluster.State().Primary.Node
			if s.Registry.File(name) != "" || tried[name] == primary || filepath.Ext(at) == ".db" || !s.Registry.Found(name) {
				continue
			}
			tried[name] = primary // an older leader forgets it
			if err := s.Cluster.NameFile(ctx, name, s.FileName(name)); err != nil && ctx.Err() == nil {
				s.Shared.Logger.Warn("tell other nodes how a database's file is called", "database", name, "path", at, "error", err)
			}
		}
		backoff.Throttle(ctx, time.Since(looked))
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
