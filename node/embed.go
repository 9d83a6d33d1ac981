package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/database/guard"
	"github.com/lsnode/lsnode/node/internal/host/logwriter"
	"github.com/lsnode/lsnode/node/internal/sql/engine"
	"github.com/lsnode/lsnode/walstream"
)

// guardArgument is the first argument of a program that is to be its own guard.
const guardArgument = "lsnode-guard"

// workerArgument is the same for the process that runs clients' SQL.
const workerArgument = "lsnode-sql"

// ErrStopped says that a node has ended.
var ErrStopped = errors.New("the node has ended")

// Guard makes this process the guard of a node, and does not return, if it was
// started for that by [Start] in another process of the same program, or the process that
// runs clients' SQL. Every program
// that calls Start calls it first, at the beginning of main: what has happened in
// the process before, happens in the guard too.
func Guard() {
	if len(os.Args) == 2 && os.Args[1] == workerArgument {
		if err := engine.Main(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		os.Exit(1)
	}
	if len(os.Args) != 3 || os.Args[1] != guardArgument {
		return
	}
	// It ends when its node has, and nothing is left to be done: a signal that is
	// meant for all processes of a service, or of a terminal, is not for it.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)
	out := logwriter.New(os.Stderr, nil)
	log := slog.New(slog.NewTextHandler(out, nil)).With(slog.Int("guard_pid", os.Getpid()))
	if err := guard.Watch(os.Args[2], log); err != nil {
		log.Error("guard", "error", err)
		_ = out.Close()
		os.Exit(1)
	}
	_ = out.Close()
	os.Exit(0)
}

// Change is what a node has become.
type Change struct {
	// Role is [api.RolePrimary] only once every database is open for writing: from
	// then on connections that are opened can write. Those that were opened before
	// stay read-only: SQLite remembers.
	Role    api.Role
	Epoch   uint64 // the highest one that the node knows of
	Primary string // name of the primary; empty: none known
}

// Running is a node in an application's own process. Its methods are safe for
// concurrent use.
//
// The application opens its databases through github.com/mattn/go-sqlite3, the
// SQLite library that the node has: with two of them in one process the locks of
// one end when the other closes a file. It opens no database file, -wal or -shm by
// any other means, not even to copy it. A write transaction that is open when the
// node's lease ends is the process's end if it goes on for long, since the guard
// has to see to it that nobody writes any more.
type Running struct {
	stop    context.CancelFunc
	done    chan struct{} // closed when the node has ended
	err     error         // how; valid once done is closed
	changes chan Change   // the newest that was not received

	node atomic.Pointer[Node] // of its present life; nil: none serves
}

// Start begins a node in this process, as [Run] does, with a guard that is this
// program started anew ([Guard]), and returns once it serves; it may follow or be
// primary some time later ([Running.Changes]). ctx bounds the start only. The node
// ends with [Running.Stop], or by itself, as Run does.
func Start(ctx context.Context, cfg Config) (*Running, error) {
	cfg.Embedded = true
	if cfg.Guard == nil {
		cfg.Guard = []string{"/proc/self/exe", guardArgument, cfg.DataDir}
	}
	if cfg.Worker == nil {
		cfg.Worker = []string{"/proc/self/exe", workerArgument}
	}
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	r := &Running{stop: stop, done: make(chan struct{}), changes: make(chan Change, 1)}
	began := make(chan struct{})
	var once sync.Once
	go func() { // Stop waits for it
		defer close(r.done)
		r.err = runTelling(life, cfg, func(n *Node) {
			r.node.Store(n)
			once.Do(func() { close(began) })
		})
	}()
	go r.watch() // ends with done
	var err error
	select {
	case <-began:
		return r, nil
	case <-r.done:
		err = cmp.Or(r.err, ErrStopped)
	case <-ctx.Done():
		err = errors.Join(context.Cause(ctx), r.Stop())
	}
	return nil, fmt.Errorf("start node %s: %w", cfg.Name, err)
}

// Stop ends the node: a primary hands over first, so that nothing is lost, and
// every database is closed to writers on return, unless the node is the only
// voter. It returns how the node has ended.
func (r *Running) Stop() error {
	r.stop()
	<-r.done
	return r.err
}

// Done is closed when the node has ended; [Running.Stop] says how.
func (r *Running) Done() <-chan struct{} { return r.done }

// Changes returns a channel that tells what the node has become: first what it is,
// then each change. One that is not received is replaced by the next. It is closed
// when the node has ended. There is one for all who receive.
func (r *Running) Changes() <-chan Change { return r.changes }

// watch tells of changes until the node has ended.
func (r *Running) watch() {
	defer close(r.changes)
	var last *Change
	tick := time.NewTicker(catalog.WritablePollInterval) // whether databases are open, nobody is told
	defer tick.Stop()
	for {
		var changed <-chan struct{}
		if n := r.node.Load(); n != nil {
			changed = n.cluster.Changed()
			if now := n.change(); last == nil || *last != now {
				last = &now
				select {
				case <-r.changes: // was not received
				default:
				}
				r.changes <- now // nobody else sends
			}
		}
		select {
		case <-r.done:
			return
		case <-changed:
		case <-tick.C:
		}
	}
}

// change says what the node is now.
func (n *Node) change() Change {
	s := n.cluster.State()
	return Change{Role: n.roles.Reported(), Epoch: s.Epoch, Primary: s.Nodes[n.roles.Primary()].Name}
}

// Status returns what the node knows, as GET /v1/status does.
func (r *Running) Status(ctx context.Context) api.Status {
	if n := r.node.Load(); n != nil {
		return n.Status(ctx)
	}
	return api.Status{}
}

// Sync returns once everything that was committed to the database before the call
// is durable on a majority of the voters, with a bookmark of it: no failover loses
// it then. Only the primary can do it. Errors are those of [api.Backend].
func (r *Running) Sync(ctx context.Context, database string) (bookmark string, err error) {
	n := r.node.Load()
	if n == nil {
		return "", fmt.Errorf("sync %s: %w", database, ErrStopped)
	}
	synced, err := n.Sync(ctx, database)
	return synced.Bookmark, err
}

// Wait returns once the database shows the commit of a bookmark here. Errors are
// those of [api.Backend], and [walstream.ErrBookmark].
func (r *Running) Wait(ctx context.Context, database, bookmark string) error {
	pos, err := walstream.ParseBookmark(bookmark)
	if err != nil {
		return fmt.Errorf("wait for %s: %w", database, err)
	}
	n := r.node.Load()
	if n == nil {
		return fmt.Errorf("wait for %s: %w", database, ErrStopped)
	}
	return n.Wait(ctx, database, pos)
}

// RotateToken changes the cluster's token, to the one given or, if that is empty, to a
// random one, and returns its key ID once every node goes by it alone. It is then in
// the data dir of each. After ctx's error the change goes on.
func (r *Running) RotateToken(ctx context.Context, token string) (keyID string, err error) {
	n := r.node.Load()
	if n == nil {
		return "", fmt.Errorf("change the cluster's token: %w", ErrStopped)
	}
	done, err := n.RotateToken(ctx, api.Rotate{Token: token})
	return done.KeyID, err
}
