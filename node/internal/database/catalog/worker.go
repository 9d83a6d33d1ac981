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
		// Count only application commits as activity. Such a commit carries pages (KindPages) and records where
		// it was in the WAL (h.Place). No log record that lsnode itself creates has both properties.
		if h, _ := last(name); h.Kind == walstream.KindPages && h.Place != (walstream.Place{}) && now.Sub(h.Time) < inUse {
			used = append(used, name)
		} else {
			idle = append(idle, name)
		}
	}
	return append(used, idle...)
}

// KeepOnly stops replicating every database that is not listed in names, which must be sorted. It stops the
// goroutine of each such database, calls the forget callback, and closes the database. It also closes databases
// that were removed from replication and have no goroutine to stop.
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

// dropUnregistered closes databases that the cluster no longer replicates, and removes them from s. It handles
// those that have no follower or primary goroutine running on this node.
//
// Such a database exists if it was removed from replication while this node was down. The node may also have
// found it in the transaction log before learning the cluster state.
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

// Reregistered returns the databases that were removed from replication and then added back. The cluster lists
// them as replicated again, but this node still has them marked as removed.
func (s *Set) Reregistered() []string {
	return slices.DeleteFunc(slices.Clone(s.Cluster.State().Databases),
		func(name string) bool { return !s.Registry.Detached(name) })
}

// Reclaim lets replication resume for databases that were removed from replication and then added back. This
// node marked them as removed on its disk, and Reclaim clears those marks. The cluster state must be up to
// date.
func (s *Set) Reclaim() {
	for _, name := range s.Reregistered() {
		if err := s.Registry.Reattach(name); err != nil {
			s.Shared.Logger.Error("cannot resume replication of a re-registered database", "database", name, "error", err)
		}
	}
}
