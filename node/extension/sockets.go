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
	// socketLook is how often it is looked which databases there are.
	socketLook = time.Second
	// restingSockets is in how many such looks it is looked once who may read a database.
	restingSockets = 30
)

// Sockets answers what lsnode.so asks in applications: one socket beside each
// database. Its methods are called by one goroutine at a time.
type Sockets struct {
	node   Node
	set    *catalog.Set
	log    *slog.Logger
	room   *Room
	open   map[string]*socket
	failed map[string]string // by name, what was said of it in the log
	round  int
	all    sync.WaitGroup
}

type socket struct {
	*Server
	end   context.CancelFunc
	there bool // the database has a file
}

// NewSockets returns those of a node, none of which is open yet.
func NewSockets(node Node, set *catalog.Set, log *slog.Logger) *Sockets {
	return &Sockets{node: node, set: set, log: log, room: NewRoom(), open: map[string]*socket{},
		failed: map[string]string{}}
}

// Run listens until ctx ends. The sockets stay, so that who commits then finds nobody there,
// rather than no replication.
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

// Leave takes away the sockets of an earlier life that had them: commits would wait for nobody.
func (a *Sockets) Leave() {
	for _, name := range a.set.Names() {
		if path, ok := a.set.Registry.Where(name); ok {
			a.tell(name, Remove(path))
		}
	}
}

// Look listens for databases that are new, and no more for those that are not replicated.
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
			continue // its worker says so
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

// tell logs an error once.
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
