package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// FenceWait limits how long one attempt to fence (make read-only) the databases waits for open write
// transactions, for example when this node stops being primary.
const FenceWait = 10 * time.Second

// Set holds the databases of a node, and creates the object for each one on first use. It is safe for
// concurrent use.
type Set struct {
	Config   *config.Config
	Cluster  *cluster.Cluster
	Registry *Registry
	Shared   *dbfile.Shared
	Metrics  *metrics.Metrics
	Callbacks

	purgedAll atomic.Uint64 // a value of State.Deletions at which no deletion was pending
	hasFenced atomic.Bool   // a call of Fence has succeeded
	pending   pendingScan
	naming    naming // used only by NameFiles

	mu        sync.Mutex
	databases map[string]*database.Database // guarded by mu
	// peeked holds the handles outside the set, for as long as a caller uses them. Guarded by mu.
	peeked map[string]weak.Pointer[database.Database]
	// The databases map as a slice sorted by name, or nil if it must be rebuilt. The slice is replaced, never
	// modified. Guarded by mu.
	sorted []*database.Database
	// fencedAt holds the time by which [Set.Drop] had finished writing to each unregistered database. Guarded by mu.
	fencedAt map[string]time.Time
	// disowned holds the names of the deleted databases whose path was given up before. Any file there is a new database.
	disowned sync.Map
}

// Callbacks connect a [Set] to the components that keep state per database.
type Callbacks struct {
	// Moved is called when the position that a database's readers see changes, and when the database is dropped. It must
	// not block.
	Moved func(*database.Database)
	// OnReplica receives the calls of each database's [dbfile.Progress.OnReplica], and zero positions when the database
	// is dropped.
	OnReplica func(name string, visible, maxVisible walstream.Position)
	// RemoveChangeLog stops and removes the change log of a deleted database.
	RemoveChangeLog func(name string) error
}

// NewDatabases returns an empty Set.
func NewDatabases(config *config.Config, cluster *cluster.Cluster, known *Registry, shared *dbfile.Shared,
	metrics *metrics.Metrics, callbacks Callbacks) *Set {
	known.nominate(shared.Nominees.Add)
	return &Set{Config: config, Cluster: cluster, Registry: known, Shared: shared, Metrics: metrics, Callbacks: callbacks,
		fencedAt: map[string]time.Time{}, peeked: map[string]weak.Pointer[database.Database]{}}
}

// Names returns the sorted names of the cluster's databases ([Set.ClusterDatabases]) and of those that the
// operator specified on this node ([Registry.Local]). It omits databases that were removed from replication
// with "lsnode unregister", and files that have vanished before they were replicated.
func (s *Set) Names() []string {
	all := s.ClusterDatabases()
	for name := range s.Registry.Local() {
		if !all[name] && !s.Unregistered(name) && !s.Registry.Vanished(name) {
			all[name] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// Discover makes [Set.Names] include the files that applications have just created. Only a primary may call it.
func (s *Set) Discover() {
	if err := s.Registry.Discover(); err != nil {
		s.Shared.Logger.Warn("cannot check for new databases", "error", err)
	}
	s.AttachRecreated()
}

// Unregistered reports whether a database was removed from replication. A removal is recorded both in the
// cluster state and on this node's disk. Either record suffices, because this node's view of the cluster state
// may be stale. [Set.Reclaim] clears the local record if the database is registered again. A name also counts
// as unregistered until this node has removed the deleted database that had it.
func (s *Set) Unregistered(name string) bool {
	return s.Cluster.State().IsUnregistered(name) || s.Registry.Detached(name) || s.deletionPending(name)
}

// ClusterDatabases returns the names of the databases that this node replicates. A database counts if it is in
// the cluster state or the local transaction log, unless it was unregistered or the configuration excludes it.
func (s *Set) ClusterDatabases() map[string]bool {
	all := make(map[string]bool, len(s.Cluster.State().Databases))
	if s.Config.Witness {
		return all
	}
	for _, name := range slices.Concat(s.Shared.TXLog.Databases(), s.Cluster.State().Databases) {
		all[name] = true
	}
	maps.DeleteFunc(all, func(name string, _ bool) bool { return s.Unregistered(name) || !s.Config.Takes(name) })
	return all
}

// Peek returns the named database so that the caller can inspect its file. Unlike [Set.Get], it does not
// add the database to the set. It returns nil if no path is known.
func (s *Set) Peek(name string) *database.Database {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.databases[name]; d != nil {
		return d
	}
	if path, ok := s.Registry.Lookup(name); ok {
		return s.handleLocked(name, path)
	}
	return nil
}

// handleLocked returns the handle of a database that is not in the set. All callers share it, because a second handle
// would drop the first one's locks when it closes the file.
func (s *Set) handleLocked(name, path string) *database.Database {
	d, explicit := s.peeked[name].Value(), s.Registry.Explicit(name)
	if d == nil || d.Path != path {
		d = database.New(s.Shared, name, path, s.Config.StateDir(name), nil, s.Moved)
		s.peeked[name] = weak.Make(d)
	}
	if d.MayBeLink != explicit { // another caller may be reading the field
		d.MayBeLink = explicit
	}
	return d
}

// prunePeeked forgets the names of the handles that no caller uses anymore.
func (s *Set) prunePeeked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.peeked, func(_ string, d weak.Pointer[database.Database]) bool { return d.Value() == nil })
}

// Get returns the named database, and adds it to the set if necessary.
func (s *Set) Get(name string) (*database.Database, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.databases[name]; d != nil {
		return d, nil
	}
	if !walstream.ValidName(name) {
		return nil, fmt.Errorf("invalid database name %q", name)
	}
	path, err := s.Registry.Path(name)
	if err != nil {
		return nil, err
	}
	d := s.handleLocked(name, path)
	delete(s.peeked, name)
	// Before a node has a cluster, a former file is only the download of an interrupted recovery, which may be outdated.
	s.Registry.checkFormerPath(d, func() bool { return !s.Cluster.Fresh() })
	d.Counts = s.Metrics.Database(name)
	d.Progress.OnReplica = func(visible, maxVisible walstream.Position) { s.OnReplica(name, visible, maxVisible) }
	s.Shared.Nominees.Add(name)
	if s.databases == nil {
		s.databases = map[string]*database.Database{}
	}
	s.databases[name], s.sorted = d, nil
	return d, nil
}

// Known returns the named database if it is in the set, and nil otherwise.
func (s *Set) Known(name string) *database.Database {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.databases[name]
}

// All returns the databases in the set, sorted by name. The caller must not modify the slice.
func (s *Set) All() []*database.Database {
	if s == nil { // the node has not created its Set yet
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sorted == nil {
		for _, name := range slices.Sorted(maps.Keys(s.databases)) {
			s.sorted = append(s.sorted, s.databases[name])
		}
	}
	return s.sorted
}

// Fence makes this node's copies of the cluster's databases read-only. It handles them concurrently, so that a
// busy database does not delay the others.
//
// If a database's file is rejected as unusable or as unrelated to this cluster, that database gets the status
// "refused". Fence does not return this as an error.
func (s *Set) Fence(ctx context.Context) error {
	var (
		wg   sync.WaitGroup
		mu   sync.Mutex
		errs []error
	)
	for name := range s.ClusterDatabases() {
		if _, placed := s.Registry.Lookup(name); !placed {
			continue
		}
		d, err := s.Get(name)
		if err != nil { // Record the error and continue with the other databases.
			mu.Lock()
			errs = append(errs, err)
			mu.Unlock()
			continue
		}
		wg.Go(func() {
			err := d.Fence(ctx)
			switch {
			case err == nil:
				d.Progress.SetState(api.StateFenced, nil)
			case sqlitedb.Refused(err) != "", errors.Is(err, dbfile.ErrForeign):
				d.Progress.SetState(api.StateRefused, err)
			default:
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, err)
			}
		})
	}
	wg.Wait()
	if len(errs) == 0 {
		s.hasFenced.Store(true)
	}
	return errors.Join(errs...)
}

// HasFenced reports whether [Set.Fence] has succeeded since the node started. Before that, the files of a former primary
// can still be writable.
func (s *Set) HasFenced() bool { return s.hasFenced.Load() }

// Drop closes a database that is no longer replicated, removes it from the set, and records the removal on
// disk. Failures are only logged. No follower or primary may still be using the database.
//
// A database that was ever replicated is left read-only, so that applications cannot make unreplicated writes
// unnoticed.
func (s *Set) Drop(d *database.Database) {
	ctx, cancel := context.WithTimeout(context.Background(), FenceWait)
	defer cancel()
	// Try to make the database read-only, retrying for up to FenceWait. Skip this if the transaction log is
	// empty: such a database was never replicated, so it may stay writable.
	for retry := new(backoff.Backoff); !s.Shared.TXLog.Last(d.Name).IsZero() && !d.Disowned.Load(); {
		// Make the database read-only before closing it, because later writes would not be replicated.
		err := d.Fence(ctx)
		if err == nil || errors.Is(err, dbfile.ErrForeign) || ctx.Err() != nil {
			if err != nil {
				s.Shared.Logger.Error("cannot fence a database that is no longer replicated", "database", d.Name,
					"path", d.Path, "error", err)
			}
			break
		}
		retry.Wait(ctx)
	}
	if err := d.Close(ctx); err != nil {
		s.Shared.Logger.Warn("cannot close a database that is no longer replicated", "database", d.Name, "error", err)
	}
	if d.Disowned.Load() {
		if err := s.Shared.Guard.Closed(d.Name); err != nil {
			s.Shared.Logger.Warn("cannot remove a database from the guard's table", "database", d.Name, "error", err)
		}
	}
	if s.deletionPending(d.Name) {
		if d.Disowned.Load() {
			s.disowned.Store(d.Name, true)
		}
		s.Shared.Logger.Debug("closed a deleted database", "database", d.Name)
	} else if err := d.MoveUnrepairedAside(); err != nil {
		s.Shared.Logger.Warn("cannot rename an unrepaired replica", "database", d.Name, "error", err)
	}
	if s.Registry.Found(d.Name) && !s.Unregistered(d.Name) {
		// The file has vanished, and its name stays available. If it was adopted meanwhile, it needs a worker again.
		s.Registry.changed.Notify()
	} else if err := s.Registry.Detach(d.Name); err != nil {
		s.Shared.Logger.Warn("cannot record that a database was unregistered; its file will be fenced again at the next start",
			"database", d.Name, "error", err)
	}
	d.Retire()
	s.mu.Lock()
	delete(s.databases, d.Name)
	s.sorted = nil
	if s.Cluster.State().IsUnregistered(d.Name) {
		s.fencedAt[d.Name] = time.Now()
	}
	s.mu.Unlock()
	s.OnReplica(d.Name, walstream.Position{}, walstream.Position{})
	d.Dropped.Store(true)
	s.Moved(d)
	s.Metrics.Forget(d.Name)
	s.Shared.StateChanged.Notify()
	s.Shared.Logger.Info("database is no longer replicated", "database", d.Name, "path", d.Path)
}
