package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/walstream"
)

// Worker is what moves one database in a role.
type Worker struct {
	D    *database.Database
	stop context.CancelFunc
	Done chan struct{} // closed when it has ended
}

// NewWorker returns a worker and the context that it works in.
func NewWorker(ctx context.Context, d *database.Database) (*Worker, context.Context) {
	ctx, stop := context.WithCancel(ctx)
	return &Worker{D: d, stop: stop, Done: make(chan struct{})}, ctx
}

// inUse is for how long after an application's last commit a database counts as in use.
const inUse = time.Minute

// InUseFirst returns names in the order in which a new primary opens their databases: those that applications have
// written lately come first, since the last of a thousand waits for seconds. last returns a log's newest header.
func InUseFirst(names []string, last func(name string) (walstream.Header, bool), now time.Time) []string {
	var used, idle []string
	for _, name := range names {
		// What lsnode itself has logged has no place in a WAL, or no pages.
		if h, _ := last(name); h.Kind == walstream.KindPages && h.Place != (walstream.Place{}) && now.Sub(h.Time) < inUse {
			used = append(used, name)
		} else {
			idle = append(idle, name)
		}
	}
	return append(used, idle...)
}

// KeepOnly ends the workers of databases that are not among names, which are sorted, and drops those
// databases. forget is told of each in between.
func (s *Set) KeepOnly(ctx context.Context, names []string, begun map[string]*Worker, forget func(name string)) {
	for name, w := range begun {
		if _, still := slices.BinarySearch(names, name); !still && ctx.Err() == nil {
			w.stop()
			<-w.Done
			delete(begun, name)
			forget(name)
			s.Drop(w.D)
		}
	}
	s.dropUnregistered(ctx, begun)
}

// dropUnregistered drops what this node has of databases that were unregistered, and has no worker:
// it was away then, or its log had it before the state was known.
func (s *Set) dropUnregistered(ctx context.Context, begun map[string]*Worker) {
	for _, name := range s.Cluster.State().Unregistered {
		if begun[name] != nil || ctx.Err() != nil || s.Known(name) == nil &&
			(s.Registry.Left(name) || s.Shared.TXLog.Last(name).IsZero()) {
			continue
		}
		d, err := s.Get(name)
		if err != nil {
			s.Shared.Logger.Warn("close a database that was unregistered", "database", name, "error", err)
			continue
		}
		s.Drop(d)
	}
}

// Returned returns the databases that this node has let go of, and that the state has as the
// cluster's.
func (s *Set) Returned() []string {
	return slices.DeleteFunc(slices.Clone(s.Cluster.State().Databases),
		func(name string) bool { return !s.Registry.Left(name) })
}

// TakeBack takes databases back that are registered again, as the newest state has it.
func (s *Set) TakeBack() {
	for _, name := range s.Returned() {
		if err := s.Registry.TakeBack(name); err != nil {
			s.Shared.Logger.Error("take a database back that is registered again", "database", name, "error", err)
		}
	}
}
