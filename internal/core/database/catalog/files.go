package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/config"
)

// FileName returns the file name for replicas of a database: the database's name plus the extension of its path
// on this node. [config.FileName] says when ".db" is used instead.
func (s *Set) FileName(name string) string {
	path, _ := s.Registry.Lookup(name)
	return config.FileName(name, path)
}

// ArchivedName returns the file name to use when the database is restored from the archive.
func (s *Set) ArchivedName(name string) string {
	return cmp.Or(s.Registry.File(name), s.FileName(name))
}

// Explicit calls [Registry.Explicit].
func (s *Set) Explicit(name string) bool { return s.Registry.Explicit(name) }

// IsTenant reports whether a database belongs to the watched directory, and is not configured individually.
func (s *Set) IsTenant(name string) bool { return s.Config.DBDir != "" && !s.Explicit(name) }

// CheckFileUnused returns an error if a new database's file is being replicated under another name, as after its
// directory was renamed. A switchover would lock such a file twice, and block all writers until it times out.
func (s *Set) CheckFileUnused(name string) error {
	path, _ := s.Registry.Lookup(name)
	var file unix.Stat_t
	if unix.Stat(path, &file) != nil { // opening the database reports the error
		return nil
	}
	for _, other := range s.All() {
		if other.Capture.ReadsFile(file.Dev, file.Ino) {
			return fmt.Errorf("replicate %s: it is the file of database %s (%s), renamed or linked; "+
				"copy a database with VACUUM INTO instead", path, other.Name, other.Path)
		}
	}
	return nil
}

// naming is the state of [Set.NameFiles], by database.
type naming struct {
	tried   map[string]string // the last primary that this node asked to record the file name
	correct map[string]string // the registered file name, if the local one has been found to match
	warned  map[string]bool
}

// NameFiles adds missing database file names, such as app.sqlite, to the cluster state. Older lsnode versions
// did not record them, so other nodes would name their replica app.db. It covers only databases that were
// discovered by scanning the database directory.
//
// It also warns if a local replica has the wrong file name. It runs until ctx is done.
func (s *Set) NameFiles(ctx context.Context) error {
	s.naming = naming{tried: map[string]string{}, correct: map[string]string{}, warned: map[string]bool{}}
	tried, correct, warned := s.naming.tried, s.naming.correct, s.naming.warned
	for deletions := uint64(0); ; {
		changed, started := s.Cluster.Changed(), time.Now()
		if now := s.Cluster.State(); now.Deletions != deletions {
			deletions = now.Deletions
			maps.DeleteFunc(correct, func(name, _ string) bool { return !now.IsRegistered(name) })
			maps.DeleteFunc(tried, func(name, _ string) bool { return !now.IsRegistered(name) })
			maps.DeleteFunc(warned, func(name string, _ bool) bool { return !now.IsRegistered(name) })
		}
		for _, name := range s.Cluster.State().Databases {
			file := s.Registry.File(name)
			if checked, ok := correct[name]; ok && checked == file {
				continue
			}
			at, want, misnamed := s.Registry.Misnamed(name)
			if at == want && (file != "" || filepath.Ext(at) == ".db") {
				correct[name] = file
			}
			if misnamed && !warned[name] {
				warned[name] = true
				s.Shared.Logger.Warn("the replica's file name differs from the registered name; "+
					"an application that opens the registered name here finds nothing "+
					"or creates an unreplicated database; stop lsnode on this host, rename the replica and its -wal, "+
					"and start it again; "+
					"if a file with the registered name exists, first check it for rows that you need and move it away",
					"database", name, "path", at, "right", want)
			}
			primary := s.Cluster.State().Primary.Node
			if file != "" || tried[name] == primary || filepath.Ext(at) == ".db" || !s.Registry.Found(name) {
				continue
			}
			// Remember this request to add the file name to the cluster state, and repeat it only after the
			// primary changes.
			tried[name] = primary
			if err := s.Cluster.NameFile(ctx, name, s.FileName(name)); err != nil && ctx.Err() == nil {
				s.Shared.Logger.Warn("cannot publish a database's file name to the cluster", "database", name, "path", at,
					"error", err)
			}
		}
		backoff.Throttle(ctx, time.Since(started))
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
