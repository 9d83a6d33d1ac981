package catalog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/walstream"
)

// Purged records that this node has removed its data of a deleted database.
type Purged struct {
	End walstream.Position `json:"end"` // where that database ended; see [state.DeleteDatabase]
	// Kept is the path of a file that was left alone because it was not the replica, or "". It may hold the deleted
	// rows, so it is not replicated unless an operator registers it.
	Kept string `json:"kept,omitempty"`
}

// Purged returns the last deletion of a name that this node has carried out, or the zero value.
func (r *Registry) Purged(name string) Purged {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.purged[name]
}

// LeftBehind returns, by name, the files in the watched directory that a deletion has left alone and that still exist.
func (r *Registry) LeftBehind() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := map[string]string{}
	for name := range r.detached {
		if path := r.purged[name].Kept; path != "" && r.found[name] != "" && !r.gone[name] {
			left[name] = path
		}
	}
	return left
}

// purge is the outcome of removing one deleted database.
type purge struct {
	Purged
	reused  bool // the cluster already has a new database with the name
	follows bool // this node already has a replica of that new database
}

// recordPurges durably records that deleted databases were removed, and forgets their paths. A name stays detached
// until it is used again, so that a configured path does not count as a database that has yet to be created.
func (r *Registry) recordPurges(done map[string]purge) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.changeLocked(func() {
		for name, p := range done {
			r.purged[name] = p.Purged
			r.forgetFlagPathLocked(name)
			if r.detached[name] = true; p.reused || p.follows {
				delete(r.detached, name)
			}
			if !p.follows {
				delete(r.added, name)
				delete(r.remembered, name)
				delete(r.adopted, name)
			}
			if !p.follows && p.Kept == "" {
				delete(r.appeared, r.found[name])
				delete(r.found, name)
				delete(r.gone, name)
			}
		}
	})
	r.changed.Notify()
	return err
}

// deletionPending reports whether the cluster has deleted a database of this name, and this node has yet to remove
// it. The name is unusable here until then.
func (s *Set) deletionPending(name string) bool {
	end, deleted := s.Cluster.State().Deleted[name]
	return deleted && end.Compare(s.Registry.Purged(name).End) > 0
}

// PendingDeletions returns the sorted names of the deleted databases that this node has yet to remove.
func (s *Set) PendingDeletions() (names []string) {
	now := s.Cluster.State()
	if s.Config.Witness || s.purgedAll.Load() == now.Deletions {
		return nil
	}
	for name := range now.Deleted {
		if s.deletionPending(name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		s.purgedAll.Store(now.Deletions)
	}
	slices.Sort(names)
	return names
}

// Purge removes this node's replica, log, change log and quarantine entries of each of the named deleted databases.
// No follower or primary may be using them. It reports whether it has finished any, and logs failures.
//
// A node with an outdated cluster state may already have received the next database of the same name. Purge therefore
// decides by position what belongs to the deleted one. It records a name as done last, so it resumes after a crash.
func (s *Set) Purge(ctx context.Context, names []string) (finished bool, err error) {
	if len(names) == 0 {
		return false, nil
	}
	s.prunePeeked()
	entries, listErr := s.Shared.Quarantine.List()
	if listErr != nil {
		s.Shared.Logger.Warn("cannot read some quarantine entries", "error", listErr)
	}
	done := map[string]purge{}
	for _, name := range names {
		p, purgeErr := s.purge(ctx, name, entries)
		if purgeErr != nil {
			err = errors.Join(err, fmt.Errorf("remove the deleted database %s: %w", name, purgeErr))
		} else {
			done[name] = p
		}
		// A new file in the watched directory nominates the name again.
		ticket := s.Shared.Nominees.Ticket(name)
		if path, _ := s.Registry.Lookup(name); purgeErr == nil && !p.reused && !s.Registry.Explicit(name) && !exists(path) {
			s.Shared.Nominees.Remove(name, ticket)
		}
	}
	if len(done) > 0 {
		recordErr := s.Registry.recordPurges(done)
		finished, err = recordErr == nil, errors.Join(err, recordErr)
		// An application may have created a new file while the registry still listed the old one.
		err = errors.Join(err, s.Registry.Scan())
	}
	if err != nil && ctx.Err() == nil {
		s.Shared.Logger.Error("cannot remove a deleted database from this host; retrying", "error", err)
	}
	return finished, err
}

// purge removes one deleted database. entries lists the node's quarantine.
func (s *Set) purge(ctx context.Context, name string, entries []quarantine.Entry) (p purge, err error) {
	now := s.Cluster.State()
	if d := s.Known(name); d != nil {
		s.Drop(d)
	}
	s.mu.Lock()
	delete(s.fencedAt, name)
	s.mu.Unlock()
	line, last := now.Timeline(), s.Shared.TXLog.Last(name)
	p.End, p.reused, p.follows = now.Deleted[name], now.IsRegistered(name), !last.IsZero() && !line.IsDeleted(name, last)
	for _, e := range entries {
		// An entry without a position holds a file that never was part of the next database either.
		if to, _ := walstream.ParsePosition(e.To); e.Database == name && to.Compare(p.End) <= 0 {
			if err := s.Shared.Quarantine.Drop(e); err != nil && !errors.Is(err, os.ErrNotExist) {
				return p, err
			}
		}
	}
	if err := s.RemoveChangeLog(name); err != nil || p.follows {
		return p, err
	}
	path, placed := s.Registry.Lookup(name)
	if !placed {
		path = s.Config.ReplicaPath(name, "")
		// A new host gets here for every name that was ever deleted, and Delete would list the directory each time.
		if last.IsZero() && !exists(path) && !exists(s.Config.StateDir(name)) {
			s.disowned.Delete(name)
			return p, nil
		}
	}
	// A link stays, so that the next database of this name is created in the same place.
	path = symlink.Target(path)
	kept, err := database.New(s.Shared, name, path, s.Config.StateDir(name), nil, func(*database.Database) {}).Delete(ctx)
	if err != nil {
		return p, err
	}
	switch _, disowned := s.disowned.LoadAndDelete(name); {
	case kept && !disowned:
		p.Kept = path
		s.Shared.Logger.Warn("a database was deleted, but the file at its path is not its replica and stays; "+
			"remove the file, or run lsnode register to replicate it", "database", name, "path", path)
	case !last.IsZero():
		s.Shared.Logger.Info("removed a deleted database", "database", name, "path", path)
	}
	return p, nil
}

// AttachRecreated lets a primary replicate the new files that have the name of a deleted database, in the watched
// directory or at a configured path. They then start like any other new database. Configured paths are not watched,
// so AttachRecreated reports whether it must be called again after a while.
func (s *Set) AttachRecreated() (poll bool) {
	now := s.Cluster.State()
	for name, end := range now.Deleted {
		if !now.IsRegistered(name) && !now.IsUnregistered(name) {
			if err := s.Registry.attachRecreated(name, end); err != nil {
				s.Shared.Logger.Error("cannot replicate a new database with the name of a deleted one", "database", name,
					"error", err)
			}
			poll = poll || s.Registry.Explicit(name) && s.Unregistered(name)
		}
	}
	return poll
}

// attachRecreated implements [Set.AttachRecreated] for a name whose last database ended at the given position.
func (r *Registry) attachRecreated(name string, end walstream.Position) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.purged[name]
	switch {
	case p.End != end || !r.detached[name]:
		return nil
	case p.Kept != "" && !exists(p.Kept):
		return r.changeLocked(func() { r.purged[name] = Purged{End: end} })
	case p.Kept == "" && r.found[name] != "" && exists(r.found[name]), p.Kept == "" && hasContent(r.flags[name]):
		return r.changeLocked(func() { delete(r.detached, name) })
	}
	return nil
}

// hasContent reports whether path leads to a file that is not empty.
func hasContent(path string) bool {
	if path == "" {
		return false
	}
	st, err := os.Stat(path)
	return err == nil && st.Size() > 0
}
