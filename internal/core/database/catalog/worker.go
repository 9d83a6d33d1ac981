package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/walstream"
)

// Worker is a handle on the goroutine that runs one database as follower or primary.
type Worker struct {
	D    *database.Database
	stop context.CancelFunc
	Done chan struct{} // closed when the goroutine has exited
}

// NewWorker returns a worker and the context in which its goroutine must run.
func NewWorker(ctx context.Context, d *database.Database) (*Worker, context.Context) {
	ctx, stop := context.WithCancel(ctx)
	return &Worker{D: d, stop: stop, Done: make(chan struct{})}, ctx
}

// inUse is how long a database counts as active after an application's last commit.
const inUse = time.Minute

// InUseFirst returns the database names in the order in which a node should open them in a new term. Recently written
// databases come first, because opening a thousand takes seconds. The callback returns the newest header in a
// database's log.
func InUseFirst(names []string, last func(name string) (walstream.Header, bool), now time.Time) []string {
	var used, idle []string
	for _, name := range names {
		// A database counts as in use if its last log record is a recent commit by an application. Such a
		// record contains pages and has a location in the WAL, h.WAL. Records that lsnode creates itself, for
		// example to start an epoch, fail this test.
		if h, _ := last(name); h.Kind == walstream.KindPages && h.WAL != (walstream.WALPosition{}) && now.Sub(h.Time) < inUse {
			used = append(used, name)
		} else {
			idle = append(idle, name)
		}
	}
	return append(used, idle...)
}

// KeepOnly stops replicating the databases that are not in names, which must be sorted. It stops their workers,
// removes those from the map, and closes the databases. The callback receives each stopped database's name. The
// files stay on disk.
//
// KeepOnly also closes any database that was removed from the cluster and has no worker.
func (s *Set) KeepOnly(ctx context.Context, names []string, workers map[string]*Worker, forget func(name string)) {
	for name, w := range workers {
		if _, still := slices.BinarySearch(names, name); !still && ctx.Err() == nil {
			w.stop()
			<-w.Done
			delete(workers, name)
			forget(name)
			s.Drop(w.D)
		}
	}
	s.dropUnregistered(ctx, workers)
}

// dropUnregistered closes the databases that the cluster no longer replicates, such as one that was removed
// while this node was down. It skips the databases in the workers map, because a goroutine is still using them.
func (s *Set) dropUnregistered(ctx context.Context, workers map[string]*Worker) {
	for _, name := range s.Cluster.State().Unregistered {
		if workers[name] != nil || ctx.Err() != nil || s.Known(name) == nil &&
			(s.Registry.Detached(name) || s.Shared.TXLog.Last(name).IsZero()) {
			continue
		}
		d, err := s.Get(name)
		if err != nil {
			s.Shared.Logger.Warn("cannot close an unregistered database", "database", name, "error", err)
			continue
		}
		s.Drop(d)
	}
}

// Reregistered returns the databases that are marked as removed in this node's local registry, but still appear
// in the cluster state. Either they were added back, or this node's view of the cluster state is stale.
func (s *Set) Reregistered() []string {
	return slices.DeleteFunc(slices.Clone(s.Cluster.State().Databases),
		func(name string) bool { return !s.Registry.Detached(name) })
}

// Reclaim lets this node replicate databases again after they are added back to the cluster. It clears the
// local "removed" mark of each database that the cluster state lists.
//
// The cluster state must be current. With a stale state, Reclaim could revive a database that is still removed.
func (s *Set) Reclaim() {
	for _, name := range s.Reregistered() {
		if err := s.Registry.Reattach(name); err != nil {
			s.Shared.Logger.Error("cannot resume replication of a re-registered database", "database", name, "error", err)
		}
	}
}
