package database

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/internal/core/ledger"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Session describes this node's current term as primary. All of its databases share it.
type Session struct {
	Epoch walstream.Epoch
	// Set if this term began with a planned switchover, in which the previous primary handed over all of its
	// commits.
	AfterSwitchover bool
	Publisher       *stream.Publisher
	Ledger          *ledger.Ledger // numbers the transactions of all databases; may be nil
	Unconfirmed     Unconfirmed    // the applications' commits that no sync has confirmed
	// Deltas, if not nil, reports whether the cluster has a read replica, which receives deltas.
	Deltas func() bool
	// Valid reports whether this node may still accept writes, which requires an unexpired lease. The guard, a
	// separate process, makes the databases read-only if lsnode hangs. If that has happened in this epoch,
	// Valid returns false.
	Valid func() bool
	// Changed returns a channel that is closed when a failed switchover may have been undone.
	Changed func() <-chan struct{}
	Phase   Phase
	// Undrained has the names of the databases whose writers the end of the term could not block in time.
	Undrained sync.Map
	// Drained has the names of the databases that the end of the term has fenced with all their commits logged. A
	// database whose capture had already stopped is in neither set.
	Drained  sync.Map
	Register func(ctx context.Context, db string) error // adds a new database to the cluster state
	// Registered reports whether a database was ever added to the cluster state. It also returns true for a
	// removed database, so that the primary does not add it again. A nil function is treated as returning true.
	Registered func(db string) bool
	// OnWrite is called for each transaction that is captured from the WAL, except those found while the
	// database is being opened.
	OnWrite func()
	Sole    func() bool // reports whether this node is the only voter, so that no other node can become primary
	// LogStalled, if not nil, watches the log for a part of the lease. It reports whether a stalled disk blocked all
	// appends meanwhile, although the database at path can still accept commits.
	LogStalled func(ctx context.Context, path string) bool
	// Newest is an optional callback that verifies that this node has a database's latest data. If it returns
	// an error, the node must not accept writes to that database.
	//
	// Winning the election normally proves this. But the election does not cover a removed database that
	// rejoins the cluster afterward.
	Newest func(ctx context.Context, db string) error
	// HandOver switches over to another node. It returns nil once this term has ended, or an error if no node
	// can take over.
	HandOver func(ctx context.Context) error
	// Abandoned, if not nil, is called for a database whose file is gone. It reports whether that is a new tenant of which
	// no other copy exists, as after a failed signup. Withdraw then deletes the closed database from the cluster.
	Abandoned func(ctx context.Context, db string) bool
	Withdraw  func(d *Database) error
	// HandOverWithin limits how long a primary looks for a successor after its database file was replaced on
	// disk. Such a primary steps down because it no longer has the cluster's data. Zero selects the default.
	HandOverWithin time.Duration
	// Compare, if not nil, checks that no other host has a conflicting file for a database that is about to be
	// replicated for the first time. After an error, the caller retries later.
	Compare func(ctx context.Context, d *Database) error
	// Fetch is called when this primary has no usable data for a database. It normally copies the database from
	// another node.
	//
	// If the database has never been replicated, its file may exist only on a follower. Fetch then tries a
	// switchover to that follower, because only a primary can start replicating a database.
	//
	// The error wraps [ErrNoSource] if no reachable node has any data. After any other error, the caller should
	// retry later.
	Fetch func(ctx context.Context, d *Database) error
	// Restore recreates a missing file from the archive, after [Database.ReserveForRestore]. It does nothing if the
	// archive is known to lack the database.
	Restore  func(ctx context.Context, d *Database) error
	Archiver *fanout.Archiver // nil if there is no archive, or if the archiver failed to start

	queued     atomic.Int64              // databases that wait for their turn to be opened
	progressed atomic.Pointer[time.Time] // when the first attempt to open a database last ended
}

// progressWindow is how long the end of an attempt to open a database counts as progress.
const progressWindow = 2 * time.Second

// Progressing reports whether the first attempt to open some database has just ended. Retries do not count, because they
// can continue forever. Nor do attempts that have only started, because the limiter also admits them on a stalled disk.
func (t *Session) Progressing() bool {
	at := t.progressed.Load()
	return at != nil && time.Since(*at) < progressWindow
}

// mayWrite reports whether applications may currently write on this node.
func (t *Session) mayWrite() bool { return !t.Phase.HandingOver() && t.Valid() }

// awaitWritable blocks until applications may write again, for example after a late lease renewal or a failed
// switchover. It returns false if ctx is done.
func (t *Session) awaitWritable(ctx context.Context) bool {
	// A late renewal is not signaled, but it arrives soon or never.
	for recheck := (backoff.Backoff{Min: 10 * time.Millisecond, Max: time.Second}); ; {
		if changed := t.Changed(); t.mayWrite() || !recheck.WaitOr(ctx, changed) {
			return ctx.Err() == nil
		}
	}
}
