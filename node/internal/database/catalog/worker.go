package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/internal/database"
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

// InUseFirst returns the database names in the order in which a new primary should open them. Recently written
// databases come first, because opening a thousand takes seconds. The callback returns the newest header in a
// database's log.
func InUseFirst(names []string, last func(name string) (walstream.Header, bool), now time.Time) []string {
	var used, idle []string
	for _, name := range names {
		// A database counts as in use if an application wrote its last transaction recently. lsnode also logs
		// records itself, for example to start an epoch. Those have a different Kind or no location in the WAL
		// (Place).
		if h, _ := last(name); h.Kind == walstream.KindPages && h.Place != (walstream.Place{}) && now.Sub(h.Time) < inUse {
			used = append(used, name)
		} else {
			idle = append(idle, name)
		}
	}
	return append(used, idle...)
}

// KeepOnly stops replicating the databases that are not in names, which must be sorted. For each one, it stops
// the goroutine in the workers map, calls the forget callback, and closes the database with [Set.Drop]. The
// files stay on disk.
//
// It also closes any database that was removed from the cluster and has no such goroutine.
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

// Reregistered returns the databases that this node has recorded as removed from replication, but that the
// cluster state lists as replicated. Either they were added back, or this node's view of the cluster state is
// stale.
func (s *Set) Reregistered() []string {
	return slices.DeleteFunc(slices.Clone(s.Cluster.State().Databases),
		func(name string) bool { return !s.Registry.Detached(name) })
}

// Reclaim handles databases that were removed from the cluster and then added back. This node has marked them
// as removed, which keeps it from replicating them. Reclaim clears those marks.
//
// The cluster state must be current. A stale state could still list a database that was removed.
func (s *Set) Reclaim() {
	for _, name := range s.Reregistered() {
		if err := s.Registry.Reattach(name); err != nil {
			s.Shared.Logger.Error("cannot resume replication of a re-registered database", "database", name, "error", err)
		}
	}
}
