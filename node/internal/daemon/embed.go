package daemon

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

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/optional/sql/engine"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/logwriter"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// guardArgument is the first command-line argument when a program re-executes itself as the node's guard
// process.
const guardArgument = "lsnode-guard"

// workerArgument is the first command-line argument when a program re-executes itself as the worker process
// that runs clients' SQL.
const workerArgument = "lsnode-sql"

// ErrStopped means that the node has stopped.
var ErrStopped = errors.New("the node has stopped")

// Guard implements node.Guard.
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
	// This process is the node's guard. It must outlive the node in order to make the databases read-only, and
	// exits on its own afterwards. It therefore ignores the signals that are sent to all processes of a service
	// or terminal.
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

// Change describes a node's role, epoch and primary after one of them has changed.
type Change struct {
	// Role is [api.RolePrimary] only once the node has opened its databases for writes. Connections opened from
	// then on can write. A connection that used a database while it was read-only stays read-only, because
	// SQLite caches that state. Pools from [Running.Open] replace such connections, and connections that load
	// the lsnode extension recover.
	Role    api.Role
	Epoch   uint64 // highest epoch known to the node
	Primary string // name of the primary; empty if unknown
}

// Running implements node.Running.
type Running struct {
	stop    context.CancelFunc
	done    chan struct{} // closed when the node has stopped
	err     error         // the node's exit error; valid once done is closed
	changes chan Change   // holds the latest change not yet received

	node atomic.Pointer[Node] // the node that is serving; nil if none

	creating sync.Mutex // held while Open creates a database, because concurrent switches to WAL mode fail
}

// Start implements node.Start.
func Start(ctx context.Context, cfg Config) (*Running, error) {
	cfg.Embedded = true
	if cfg.Guard == nil {
		cfg.Guard = []string{"/proc/self/exe", guardArgument, cfg.DataDir}
	}
	if cfg.Worker == nil {
		cfg.Worker = []string{"/proc/self/exe", workerArgument}
	}
	runCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	r := &Running{stop: stop, done: make(chan struct{}), changes: make(chan Change, 1)}
	serving, started := make(chan struct{}), make(chan struct{}, 1)
	var once sync.Once
	go func() { // Stop waits for this goroutine
		defer close(r.done)
		r.err = run(runCtx, cfg, nil, func(n *Node) {
			r.node.Store(n)
			notify.Signal(started)
			once.Do(func() { close(serving) })
		})
	}()
	go r.watch(started) // the goroutine exits when r.done is closed
	var err error
	select {
	case <-serving:
		return r, nil
	case <-r.done:
		err = cmp.Or(r.err, ErrStopped)
	case <-ctx.Done():
		err = errors.Join(context.Cause(ctx), r.Stop())
	}
	return nil, fmt.Errorf("start node %s: %w", cfg.Name, err)
}

// Stop implements node.Running.Stop.
func (r *Running) Stop() error {
	r.stop()
	<-r.done
	return r.err
}

// Done implements node.Running.Done.
func (r *Running) Done() <-chan struct{} { return r.done }

// Changes implements node.Running.Changes.
func (r *Running) Changes() <-chan Change { return r.changes }

// watch sends state changes to r.changes until the node has stopped. The started channel signals a new r.node.
func (r *Running) watch(started <-chan struct{}) {
	defer close(r.changes)
	var last *Change
	recheck := backoff.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		var changed <-chan struct{}
		if n := r.node.Load(); n != nil {
			changed = n.cluster.Changed()
			if now := n.currentState(); last == nil || *last != now {
				last = &now
				recheck.Reset()
				select {
				case <-r.changes: // drop the previous value, which was not received
				default:
				}
				r.changes <- now // cannot block: this is the only sender
			}
		}
		select {
		case <-r.done:
			return
		case <-changed:
		case <-started:
		case <-coalesce.After(recheck.Next()): // no notification reports contact with the primary, or a hung disk
		}
	}
}

// currentState returns the node's current role, epoch and primary.
func (n *Node) currentState() Change {
	s := n.cluster.State()
	return Change{Role: n.roles.Reported(), Epoch: s.Epoch, Primary: s.Nodes[n.roles.Primary()].Name}
}

// Status implements node.Running.Status.
func (r *Running) Status(ctx context.Context) api.Status {
	if n := r.node.Load(); n != nil {
		return n.Status(ctx)
	}
	return api.Status{}
}

// Sync implements node.Running.Sync.
func (r *Running) Sync(ctx context.Context, database string) (bookmark string, err error) {
	n := r.node.Load()
	if n == nil {
		return "", fmt.Errorf("sync %s: %w", database, ErrStopped)
	}
	start, forCommit := confirm.Start(ctx)
	if !forCommit {
		synced, err := n.confirmer.SyncOnceAdopted(ctx, database)
		return synced.Bookmark, err
	}
	if other := n.commits.databaseOf(confirm.FileOf(ctx), database); other != database {
		if _, err := n.commits.confirmCommit(ctx, other, start); err != nil {
			return "", err
		}
	}
	return n.commits.confirmCommit(ctx, database, start)
}

// Wait implements node.Running.Wait.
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

// RotateToken implements node.Running.RotateToken.
func (r *Running) RotateToken(ctx context.Context, token string) (keyID string, err error) {
	n := r.node.Load()
	if n == nil {
		return "", fmt.Errorf("rotate the cluster's token: %w", ErrStopped)
	}
	done, err := n.RotateToken(ctx, api.Rotate{Token: token})
	return done.KeyID, err
}
