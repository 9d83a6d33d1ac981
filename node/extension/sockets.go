package extension

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

const (
	// reconcileInterval is how often the sockets are reconciled with the set of databases.
	socketLook = time.Second
	// permissionRounds is the number of reconcile rounds between permission checks of an existing database
	// file.
	restingSockets = 30
)

// Sockets maintains a [Server] and its socket for each of a node's databases. It is not safe for concurrent
// use.
type Sockets struct {
	node   Node
	set    *catalog.Set
	log    *slog.Logger
	room   *Room
	open   map[string]*socket
	failed map[string]string // last logged error, by database name
	round  int
	all    sync.WaitGroup
}

type socket struct {
	*Server
	end   context.CancelFunc
	there bool // the database file exists
}

// NewSockets returns a Sockets that is not yet listening.
func NewSockets(node Node, set *catalog.Set, log *slog.Logger) *Sockets {
	return &Sockets{node: node, set: set, log: log, room: NewRoom(), open: map[string]*socket{},
		failed: map[string]string{}}
}

// Run serves the sockets until ctx is canceled. It leaves the socket files in place, so that later commits
// fail as unconfirmed instead of treating the database as unreplicated.
func (a *Sockets) Run(ctx context.Context) error {
	defer a.all.Wait()
	tick := time.NewTicker(socketLook)
	defer tick.Stop()
	for {
		changed, found, looked := a.set.Cluster.Changed(), a.set.Registry.Changed(), time.Now()
		a.Look(ctx)
		backoff.Throttle(ctx, time.Since(looked))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-found:
		case <-tick.C:
		}
	}
}

// RemoveAll deletes the sockets left by an earlier run, on which commits would otherwise wait in vain.
func (a *Sockets) Leave() {
	for _, name := range a.set.Names() {
		if path, ok := a.set.Registry.Where(name); ok {
			a.tell(name, Remove(path))
		}
	}
}

// Reconcile opens sockets for new databases, refreshes permissions, and removes the sockets of databases
// that are no longer replicated.
func (a *Sockets) Look(ctx context.Context) {
	known := map[string]bool{}
	a.round++
	for i, name := range a.set.Names() {
		known[name] = true
		s := a.open[name]
		if s != nil && s.there && (i+a.round)%restingSockets != 0 {
			continue
		}
		d, err := a.set.Get(name)
		if err != nil {
			continue // the database's own goroutine reports the error
		}
		if s == nil {
			s, err = a.listen(ctx, name, d.Path)
		}
		if err == nil {
			s.there, err = s.Permit()
		}
		a.tell(name, err)
	}
	for name, s := range a.open {
		if known[name] {
			continue
		}
		s.end()
		delete(a.open, name)
		a.tell(name, s.Remove())
	}
}

func (a *Sockets) listen(ctx context.Context, name, path string) (*socket, error) {
	server, err := Listen(a.node, name, path, a.room)
	if err != nil {
		return nil, err
	}
	ctx, end := context.WithCancel(ctx)
	s := &socket{Server: server, end: end}
	a.open[name] = s
	a.all.Go(func() {
		defer end()
		if err := server.Serve(ctx); err != nil {
			a.log.Error("applications can't ask about a database any more", "database", name, "error", err)
		}
	})
	return s, nil
}

// logOnce logs err unless it repeats the previous error for the database.
func (a *Sockets) tell(name string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text != "" && text != a.failed[name] {
		a.log.Warn("applications that load lsnode.so can't wait for their commits", "database", name, "error", err)
	}
	a.failed[name] = text
}
