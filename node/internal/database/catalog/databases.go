// Package catalog holds all databases that a node has to do with: it makes them by their names,
// says which there are, and does to all what is done to all.
package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/metrics"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// FenceWait bounds how long is waited at the end of a term for write transactions that are
// open; the fence is tried again after it.
const FenceWait = 10 * time.Second

// Set is all databases of a node. It is safe for concurrent use.
type Set struct {
	Config   *config.Config
	Cluster  *cluster.Cluster
	Registry *Registry
	Shared   *dbfile.Shared
	Metrics  *metrics.Metrics
	Moved    func(*database.Database) // readers of one see something newer; must not block

	mu        sync.Mutex
	databases map[string]*database.Database // guarded by mu
	sorted    []*database.Database          // these by name, never changed; guarded by mu; nil: to be made
}

// New returns the databases of a node. moved is told of one of which readers see something newer, and
// must not block.
func NewDatabases(config *config.Config, cluster *cluster.Cluster, known *Registry, shared *dbfile.Shared,
	metrics *metrics.Metrics, moved func(*database.Database)) *Set {
	return &Set{Config: config, Cluster: cluster, Registry: known, Shared: shared, Metrics: metrics, Moved: moved}
}

// Names returns the databases that this node has to do with, sorted: those of
// the cluster, and those that its operator named.
func (s *Set) Names() []string {
	all := s.Ours()
	for name := range s.Registry.Local() {
		if !s.unregistered(name) {
			all[name] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// unregistered tells whether a database was taken out. What this node has closed for that is not
// touched before a role takes it back: the state may be of a time before.
func (s *Set) unregistered(name string) bool {
	return s.Cluster.State().IsUnregistered(name) || s.Registry.Left(name)
}

// Ours returns the databases of the cluster, as far as this node knows them.
func (s *Set) Ours() map[string]bool {
	all := map[string]bool{}
	if s.Config.Witness {
		return all
	}
	for _, name := range slices.Concat(s.Shared.TXLog.Databases(), s.Cluster.State().Databases) {
		all[name] = true
	}
	maps.DeleteFunc(all, func(name string, _ bool) bool { return s.unregistered(name) || !s.Config.Takes(name) })
	return all
}

// At returns the database of a name as it lies there, for who only looks at its place: this node does not
// take it for one of its own by that. nil: no place is known.
func (s *Set) At(name string) *database.Database {
	if d := s.Known(name); d != nil {
		return d
	}
	path, ok := s.Registry.Where(name)
	if !ok {
		return nil
	}
	return database.New(s.Shared, name, path, s.Config.StateDir(name), nil, func(*database.Database) {})
}

// Get returns the database of a name, made if need be.
func (s *Set) Get(name string) (*database.Database, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.databases[name]; d != nil {
		return d, nil
	}
	if !walstream.ValidName(name) {
		return nil, fmt.Errorf("take database %q: it can't have this name", name)
	}
	path, err := s.Registry.Path(name)
	if err != nil {
		return nil, err
	}
	d := database.New(s.Shared, name, path, s.Config.StateDir(name), s.Metrics.Database(name), s.Moved)
	if s.databases == nil {
		s.databases = map[string]*database.Database{}
	}
	s.databases[name], s.sorted = d, nil
	return d, nil
}

// Known returns a database that was made before, or nil.
func (s *Set) Known(name string) *database.Database {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.databases[name]
}

// All returns the databases that were made so far, by name. The slice is not to be
// changed.
func (s *Set) All() []*database.Database {
	if s == nil { // nothing was opened yet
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

// Fence closes every database of the cluster to writers of which this node
// has a file. One that is busy is queued for while the others go on.
func (s *Set) Fence(ctx context.Context) error {
	var (
		wg   sync.WaitGroup
		mu   sync.Mutex
		errs []error
	)
	for name := range s.Ours() {
		if _, placed := s.Registry.Where(name); !placed {
			continue
		}
		d, err := s.Get(name)
		if err != nil { // the others are closed all the same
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
	return errors.Join(errs...)
}

// Drop closes a database that is replicated no more, with its fence up, and
// forgets it. Nobody moves it any more.
func (s *Set) Drop(d *database.Database) {
	ctx, cancel := context.WithTimeout(context.Background(), FenceWait)
	defer cancel()
	// One that never had a log is no copy, and as its owner has it.
	for wait := backoff.MinDelay; !s.Shared.TXLog.Last(d.Name).IsZero(); {
		// It is closed to writers first: what is written to a file that nobody
		// replicates would be on one node only.
		err := d.Fence(ctx)
		if err == nil || errors.Is(err, dbfile.ErrForeign) || ctx.Err() != nil {
			if err != nil {
				s.Shared.Logger.Error("a database that is replicated no more can't be closed to writers", "database", d.Name,
					"path", d.Path, "error", err)
			}
			break
		}
		wait = backoff.Wait(ctx, wait)
	}
	if err := d.Close(ctx); err != nil {
		s.Shared.Logger.Warn("close a database that is replicated no more", "database", d.Name, "error", err)
	}
	if err := d.MoveUnrepairedAside(); err != nil {
		s.Shared.Logger.Warn("put aside what was to be repaired", "database", d.Name, "error", err)
	}
	if err := s.Registry.Leave(d.Name); err != nil {
		s.Shared.Logger.Warn("note that a database was unregistered: its file is closed to writers again at the next start",
			"database", d.Name, "error", err)
	}
	s.mu.Lock()
	delete(s.databases, d.Name)
	s.sorted = nil
	s.mu.Unlock()
	s.Metrics.Forget(d.Name)
	s.Shared.Logger.Info("database is replicated no more", "database", d.Name, "path", d.Path)
}
