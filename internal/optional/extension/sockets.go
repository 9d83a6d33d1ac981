package extension

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// reconcileInterval is how often to check for databases that need a socket opened or removed.
	reconcileInterval = time.Second
	// permissionRounds sets how often a socket's permissions are copied from its database file: once in this
	// many calls to [Sockets.Reconcile]. While the database file does not exist, every call tries.
	permissionRounds = 30
)

// Sockets maintains one Unix socket and one [Server] per database, through which the SQLite extension lsnode.so
// reaches the node. It is not safe for concurrent use.
type Sockets struct {
	node    Node
	set     *catalog.Set
	log     *slog.Logger
	limiter *ConnLimiter
	open    map[string]*socket
	failed  map[string]string // text of the most recent error, or "" after a success, by database name
	round   int
	all     sync.WaitGroup
}

type socket struct {
	*Server
	cancel     context.CancelFunc
	fileExists bool // The database file existed at the last permission check.
}

// NewSockets returns a Sockets that is not yet listening.
func NewSockets(node Node, set *catalog.Set, log *slog.Logger) *Sockets {
	return &Sockets{node: node, set: set, log: log, limiter: NewConnLimiter(), open: map[string]*socket{},
		failed: map[string]string{}}
}

// Run serves the sockets until ctx is canceled, and leaves the socket files in place.
//
// If a socket file were missing, the SQLite extension lsnode.so would assume that the database is not
// replicated. By default, it would then report success for commits that have not reached a quorum.
func (a *Sockets) Run(ctx context.Context) error {
	defer a.all.Wait()
	tick := time.NewTicker(reconcileInterval)
	defer tick.Stop()
	for {
		changed, found, checkedAt := a.set.Cluster.Changed(), a.set.Registry.Changed(), time.Now()
		a.Reconcile(ctx)
		backoff.Throttle(ctx, time.Since(checkedAt))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-found:
		case <-tick.C:
		}
	}
}

// RemoveAll deletes the socket files that an earlier run left beside the node's databases. The node calls it
// when support for the SQLite extension lsnode.so is turned off. A leftover socket would make the extension
// wait at each commit for a response that never comes.
func (a *Sockets) RemoveAll() {
	for _, name := range a.set.Names() {
		if path, ok := a.set.Registry.Lookup(name); ok {
			a.logOnce(name, errors.Join(Remove(path), Remove(filePath(a.set, name, path))))
		}
	}
}

// Reconcile opens sockets for new databases, refreshes permissions, and removes the sockets of databases
// that are no longer replicated.
func (a *Sockets) Reconcile(ctx context.Context) {
	known := map[string]bool{}
	if a.round == 0 {
		removeStaleRecords(a.set)
	}
	a.round++
	for i, name := range a.set.Names() {
		known[name] = true
		s := a.open[name]
		if s != nil && a.linkChanged(name, s) {
			// The former file keeps its socket, so that its commits fail until "lsnode release".
			s.cancel()
			delete(a.open, name)
			s = nil
		}
		if s != nil && s.fileExists && (i+a.round)%permissionRounds != 0 {
			continue
		}
		d, err := a.set.Get(name)
		if err != nil || d.CheckVolume() != nil {
			continue // The goroutine that replicates this database reports the error.
		}
		path := filePath(a.set, name, d.Path)
		if s == nil {
			s, err = a.listen(ctx, name, path)
		}
		if err == nil {
			s.fileExists, err = s.SyncPermissions()
		}
		if s != nil && errors.Is(err, fs.ErrNotExist) {
			// The database's socket file was deleted, for example by "rm app.db*". Create it again: without it,
			// lsnode.so in a new SQLite connection assumes that the database is not replicated, and does not
			// wait for commits.
			s.cancel()
			delete(a.open, name)
			_, err = a.listen(ctx, name, path)
		}
		a.logOnce(name, err)
	}
	for name, s := range a.open {
		if known[name] {
			continue
		}
		s.cancel()
		delete(a.open, name)
		a.logOnce(name, s.Remove())
	}
}

// linkChanged reports whether a database's path now leads to another existing file than the one beside its socket.
func (a *Sockets) linkChanged(name string, s *socket) bool {
	path, _ := a.set.Registry.Lookup(name)
	if path = filePath(a.set, name, path); path == s.path {
		return false
	}
	_, err := os.Stat(path)
	return err == nil
}

func (a *Sockets) listen(ctx context.Context, name, path string) (*socket, error) {
	server, err := Listen(a.node, name, path, a.limiter)
	if err != nil {
		return nil, err
	}
	ctx, end := context.WithCancel(ctx)
	s := &socket{Server: server, cancel: end}
	a.open[name] = s
	a.all.Go(func() {
		defer end()
		if err := server.Serve(ctx); err != nil {
			a.log.Error("the extension socket of a database stopped accepting connections", "database", name, "error", err)
		}
	})
	return s, nil
}

// logOnce logs err unless it repeats the previous error for the database.
func (a *Sockets) logOnce(name string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text != "" && text != a.failed[name] {
		a.log.Warn("cannot open the extension socket; applications that load lsnode.so cannot wait for their commits",
			"database", name, "error", err)
	}
	a.failed[name] = text
}
