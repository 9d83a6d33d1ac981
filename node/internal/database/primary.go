package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/ledger"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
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
	Unconfirmed     Unconfirmed    // the applications' recent commits that no sync has confirmed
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
	Register  func(ctx context.Context, db string) error // adds a new database to the cluster state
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

	queued atomic.Int64 // databases that wait for their turn to be opened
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

// Primary replicates one database for one term as primary. It reads commits from the WAL, appends them to the
// transaction log and publishes them to the followers. [Primary.Run] does this work in a single goroutine.
type Primary struct {
	Database *Database
	Session  *Session
	// archive is this database's handle in the archiver. It is set when replication starts, provided that there
	// is an archiver.
	archive fanout.Database
	// capturing is true once startup has finished and new commits are being read from the WAL. It distinguishes
	// live application writes from commits found during startup, which may be old.
	capturing atomic.Bool
	added     func()      // set while a handover must wait for the capture of a database that begin has registered
	termEnded atomic.Bool // the term has ended, and its last commits are being captured
	// started is closed once the first attempt to open the database has its slot. after is that channel of the database
	// that goes first. Both may be nil.
	started, after chan struct{}
	// noted is the TXID of the last commit that was listed as unconfirmed.
	noted atomic.Uint64
}

// Queue makes r wait for the given channel, unless that is nil, before it opens its database. It returns the channel
// for the next database. Goroutines would otherwise reach the limiter in any order. Call it before Run.
func (r *Primary) Queue(after chan struct{}) chan struct{} {
	r.after, r.started = after, make(chan struct{})
	r.Session.queued.Add(1)
	return r.started
}

// passTurn lets the next database proceed.
func (r *Primary) passTurn() {
	if r.started != nil {
		close(r.started)
		r.started = nil
		r.Session.queued.Add(-1)
	}
}

// NewPrimary returns a Primary that replicates d during the given term.
func NewPrimary(d *Database, term *Session) *Primary { return &Primary{Database: d, Session: term} }

// Run replicates the database's commits to the followers until ctx is done, and then returns nil. The database
// may still be writable afterward, so the caller is responsible for making it read-only. Run retries after
// transient errors. A returned error means that this node can no longer be primary.
func (r *Primary) Run(ctx context.Context) error {
	defer r.passTurn()
	defer r.Database.releaseReserved()
	if r.after != nil {
		backoff.Until(ctx, r.after)
	}
	retry, last := backoff.Backoff{}, ""
	for ctx.Err() == nil {
		began := time.Now()
		err := r.runOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		switch {
		case errors.Is(err, errSuspended):
			r.awaitResumed(ctx)
			continue
		case errors.Is(err, dbfile.ErrDeposed), errors.Is(err, capture.ErrFenced) && r.fencedBySwitchover():
			if !r.Session.awaitWritable(ctx) {
				return nil
			}
			continue
		case errors.Is(err, capture.ErrFenced), errors.Is(err, dbfile.ErrDisplaced):
			return fmt.Errorf("capture %s: %w", r.Database.Name, err)
		}
		why := err.Error()
		if r.notCreated(err) {
			err = fmt.Errorf("%w: %w", dbfile.ErrNotCreated, err)
			// An error is logged below whenever "why" changes. A database that is being created is first
			// missing and then empty. Use one value for both errors, so that only one message is logged.
			why = "unmade"
		}
		r.Database.Progress.SetState(api.StateRefused, err)
		r.Session.Ledger.Record(r.Database.Name, ledger.Entry{Position: r.Database.TXLog.Last(r.Database.Name), Down: true})
		if why != last { // Log only when the reason changes. The status keeps showing it.
			r.logRefused(err)
			last = why
		}
		// Each retry reads the whole file before it finds that the database is malformed. To limit that load,
		// extend the retry delay by the time that this attempt took.
		if errors.Is(err, sqlitedb.ErrMalformed) {
			backoff.Sleep(ctx, time.Since(began))
		}
		select {
		case <-ctx.Done():
		case <-r.Database.Retry:
			retry.Reset()
		case <-time.After(retry.Next()):
		}
	}
	return nil
}

// fencedBySwitchover is called after the primary has found its database read-only. It reports whether a
// switchover was the cause.
//
// It returns true while a switchover is running. It also returns true if the database has since become
// writable, because a failed switchover restores write access.
func (r *Primary) fencedBySwitchover() bool {
	if r.Session.Phase.HandingOver() {
		return true
	}
	marked, err := r.Database.HasFenceMark()
	return err == nil && !marked
}

// logRefused logs why the database is not being replicated. Expected conditions, such as a database that
// the application has not created yet, are logged at info level.
func (r *Primary) logRefused(err error) {
	d := r.Database
	if r.notCreated(err) {
		d.Logger.Info("waiting for the application to create its database; replication starts with the first commit",
			"database", d.Name, "path", d.Path)
		return
	}
	if u, ok := errors.AsType[*dbfile.Undecided](err); ok && !u.Conflict {
		d.Logger.Info("the database is not replicated yet", "database", d.Name, "path", d.Path, "reason", err)
		return
	}
	// Running out of open files affects many databases at once. Log the same text for all of them, without a
	// database name, so that the logger can suppress the repeats.
	if errors.Is(err, sqlitedb.ErrTooMany) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		d.Logger.Error("some databases are not replicated until this error is fixed", "error", sqlitedb.ErrTooMany)
		return
	}
	d.Logger.Warn("database is not replicated until this error is fixed; retrying", "database", d.Name,
		"path", d.Path, "error", err)
}

// notCreated reports whether err means that no application has created the database yet.
func (r *Primary) notCreated(err error) bool {
	return (errors.Is(err, dbfile.ErrAbsent) || sqlitedb.Refused(err) == sqlitedb.Empty || dbfile.ReadJournal(r.Database.Path).First) &&
		r.Database.TXLog.Last(r.Database.Name).IsZero()
}

// runOnce makes the database writable and replicates its commits. It returns when this node's term as primary
// ends, or if the database cannot be opened. It also returns after an error from which capture cannot continue,
// such as a deleted WAL.
func (r *Primary) runOnce(ctx context.Context) (err error) {
	var c *capture.Capture
	release := r.Database.PrimaryLimiter().AcquireBriefly(ctx)
	r.passTurn()
	// Call r.begin on a temporary goroutine, so that the stack of this long-lived goroutine stays small.
	sqlitedb.Apart(func() { c, err = r.begin(ctx) })
	release()
	if err == nil {
		err = r.runCapture(ctx, c)
	}
	if errors.Is(err, errWALLost) {
		valid := func() bool { return r.Session.Sole() || r.Session.mayWrite() }
		err = errors.Join(err, r.Database.SoleWAL.Restore(ctx, valid))
	}
	switch {
	case errors.Is(err, errAbandoned):
		return r.withdraw(ctx)
	case errors.Is(err, dbfile.ErrRescueWaits):
		return dbfile.ErrRescueWaits
	case ctx.Err() != nil, errors.Is(err, dbfile.ErrDeposed), errors.Is(err, capture.ErrFenced), errors.Is(err, errSuspended):
		return err
	case errors.Is(err, dbfile.ErrDisplaced):
		return errors.Join(err, r.Database.CloseDisplaced(ctx))
	}
	return errors.Join(err, r.Database.Close(ctx))
}

// runCapture reads commits from the WAL with c until ctx is done or an unrecoverable error occurs. After a
// transient error, such as a full disk, it runs c again. No commit is missed, because c keeps its read lock on
// the WAL.
func (r *Primary) runCapture(ctx context.Context, c *capture.Capture) (err error) {
	r.Database.removeSpools()
	r.Database.Progress.SetVisible(c.Position())
	r.record(c.Position())
	r.Database.SetCapture(c)
	r.capturing.Store(true)
	defer func() {
		if ctx.Err() != nil && !errors.Is(err, errSuspended) {
			r.drainAndFence(c)
		}
		r.capturing.Store(false)
		r.Database.SetCapture(nil)
		err = errors.Join(err, c.Close())
	}()
	var retry backoff.Backoff
	for {
		r.Database.Progress.SetVisible(c.Position())
		r.Database.Progress.SetState(api.StatePrimary, nil)
		started := time.Now()
		err := r.withRemoval(r.runUntilSuspended(ctx, c))
		if ctx.Err() == nil && displaced(err) {
			if err = r.handleDisplaced(ctx, c, err); err != nil {
				return err
			}
			// The file has damaged pages, but no other node can take over. Keep replicating new commits.
			continue
		}
		// c.Run stopped reading the WAL because the lease expired. A renewal may still be on its way, so wait
		// for it and then run c again. No commit is missed, because c's read lock keeps SQLite from overwriting
		// the WAL.
		if errors.Is(err, dbfile.ErrDeposed) && r.Session.awaitWritable(ctx) {
			r.Database.Logger.Info("the lease was renewed just in time; capture continues", "database", r.Database.Name)
			continue
		}
		if ctx.Err() != nil || unrecoverable(err) || errors.Is(err, errSuspended) {
			return err
		}
		if time.Since(started) > backoff.MaxDelay {
			retry.Reset()
		}
		r.Database.Progress.SetState(api.StatePrimary, err)
		r.Database.Logger.Error("commit capture is interrupted; no commits will be missed", "database", r.Database.Name,
			"error", err, "retry_in", retry.Peek())
		retry.Wait(ctx)
	}
}

// withRemoval adds [capture.ErrReplaced] to a transient error if a file has left its path. Capture checks the paths only
// after a successful poll, which a full disk prevents.
func (r *Primary) withRemoval(err error) error {
	if err == nil || unrecoverable(err) || errors.Is(err, errSuspended) || errors.Is(err, dbfile.ErrDeposed) {
		return err
	}
	if replaced, why := r.Database.File.Replaced(); replaced && (why == nil || errors.Is(why, syscall.ENOENT)) {
		return errors.Join(capture.ErrReplaced, err)
	}
	return err
}

// drainAndFence runs when this node stops being primary. It copies the last commits from the WAL to the
// transaction log, because elections compare only the logs. It then makes the database read-only. A failure is
// only logged, because the node fences the database again later.
//
// It does nothing if a switchover or a shutdown has fenced this database, or if this node is the only voter.
func (r *Primary) drainAndFence(c *capture.Capture) {
	if r.Session.Sole() || r.Database.Disowned.Load() {
		return
	}
	// Releasing the phase's lock first would let a waiting writer commit, possibly too late to be captured.
	lock, ok := r.Session.Phase.take(r.Database)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), tailWait)
	defer cancel()
	r.termEnded.Store(true)
	defer func() { r.termEnded.Store(false) }()
	var err error
	if lock == nil {
		lock, err = c.Drain(ctx)
	}
	if err == nil {
		err = r.Database.FenceHeld(ctx, lock)
	}
	if err != nil {
		r.Session.Undrained.Store(r.Database.Name, true)
		r.Database.Logger.Debug("cannot capture the last commits of the term", "database", r.Database.Name, "error", err)
	}
}

// tailWait limits how long drainAndFence waits for an application's write transaction to finish.
const tailWait = 100 * time.Millisecond

// unrecoverable reports whether err would recur if the same [capture.Capture] were run again.
func unrecoverable(err error) bool {
	return slices.ContainsFunc([]error{
		capture.ErrFenced, capture.ErrReplaced, capture.ErrPageSize, capture.ErrRewritten, capture.ErrDiscontinuous,
		errNowSole,
	}, func(end error) bool { return errors.Is(err, end) })
}

// begin makes the database writable on a new primary and starts reading commits from its WAL.
//
// If the database has never been replicated, begin first creates its transaction log from the current file.
// Before it allows writes, it makes sure that the log marks the start of the new epoch. It also replicates any
// commits that applications made while lsnode was not watching.
func (r *Primary) begin(ctx context.Context) (*capture.Capture, error) {
	d := r.Database
	if d.SoleWAL.Removed() && r.Session.Sole() { // its rescue waits for disk space, or it was removed between two terms
		return nil, errWALLost
	}
	if err := r.restoreReserved(ctx); err != nil {
		return nil, err
	}
	defer d.awaitsRestore.Store(false)
	defer r.endAdding()
	if err := r.openOrFetch(ctx); err != nil {
		return nil, err
	}
	if err := r.ensureRegistered(ctx); err != nil {
		return nil, err
	}
	if r.Session.Sole() && d.LacksReplica() {
		// The file awaited a repair that no node can provide any more, so it overrides the log.
		if err := d.AcceptUnrepaired(); err != nil {
			return nil, err
		}
	}
	record := d.Replica().Record()
	// Whether applications may have made commits that are not in the transaction log yet.
	written := record.Open || !record.Mine
	last, _ := d.TXLog.LastHeader(d.Name)
	if !r.Session.Sole() { // A single voter also accepts changes that only a full comparison finds.
		last.Place = d.AnchoredPlace(last)
	}
	var err error
	if last.Post.Epoch < r.Session.Epoch {
		if last, err = r.openEpoch(ctx, last, written); err != nil {
			return nil, err
		}
	}
	if !written {
		// A failover can lose a schema change that connections have already cached. Change the schema version,
		// so that they reload the schema. Skip this after a switchover or with only one voter, because no
		// commits were lost.
		if !r.Session.AfterSwitchover && !r.Session.Sole() {
			if last, err = d.RenewSchema(ctx, r.Session.Epoch, last, r.ship); err != nil {
				return nil, err
			}
		}
		if err := d.Replica().ExpectWriters(); err != nil {
			return nil, err
		}
	}
	options := dbfile.CaptureOptions{Epoch: r.Session.Epoch, Sink: r, Sole: r.Session.Sole()}
	if written {
		if last, err = d.LogAccepted(ctx, options, last); err != nil {
			return nil, err
		}
	}
	unfenced := r.Session.Phase.beginUnfencing()
	place, lifted, err := d.Unfence(ctx, r.mayUnfence)
	unfenced()
	if err != nil {
		return nil, err
	}
	// Lifting the fence can restart the WAL. Unexplained pages rule out the full comparison that would follow.
	if lifted && (!written || d.Unexplained()) {
		last.Place = place
	}
	if lifted && !written {
		d.Anchor(last.Post, place)
	}
	c, err := d.Resume(ctx, options, last)
	// Durably record that applications may write to this file. Normally that is recorded earlier. But if the
	// file may hold commits that the transaction log lacks, d.Resume must check its content first.
	if err == nil && written && !d.Unexplained() {
		if err = d.Replica().ExpectWriters(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err == nil && r.Session.Archiver != nil {
		r.archive = r.Session.Archiver.Database(d.Name)
	}
	return c, err
}

// ensureRegistered adopts and registers a database that has no transaction log yet. Any other database must pass
// checkNewest, and is registered if the cluster state lacks it.
func (r *Primary) ensureRegistered(ctx context.Context) error {
	d := r.Database
	if d.TXLog.Last(d.Name).IsZero() {
		if err := d.Adopt(ctx, r.Session.Epoch, r.register); err != nil {
			return fmt.Errorf("adopt %s: %w", d.Path, err)
		}
		return d.EndComparison()
	}
	if err := r.checkNewest(ctx); err != nil {
		return err
	}
	// The node may have created the log earlier, and then crashed or failed to register the database.
	if r.Session.Registered != nil && !r.Session.Registered(d.Name) {
		if err := r.register(ctx, d.Name); err != nil {
			return fmt.Errorf("register %s: %w", d.Name, err)
		}
	}
	return nil
}

// register adds the database to the cluster state, after which followers copy it. It fails once a handover is fencing
// the databases. Otherwise [Phase.BeginFence] waits until endAdding, so that the successor gets this database too.
func (r *Primary) register(ctx context.Context, name string) error {
	r.added = r.Session.Phase.beginAdding()
	if r.Session.Phase.HandingOver() {
		return dbfile.ErrDeposed
	}
	last := r.Database.TXLog.Last(name)
	r.noteCommit(last, 0)
	r.record(last)
	return r.Session.Register(ctx, name)
}

func (r *Primary) endAdding() {
	if r.added != nil {
		r.added()
		r.added = nil
	}
}

// mayUnfence reports whether begin may make the database writable, which includes the time that a handover waits for it.
func (r *Primary) mayUnfence() bool {
	return r.Session.mayWrite() || r.added != nil && !r.Session.Phase.in(closed) && r.Session.Valid()
}

// record enters the database's position in the ledger. Call it before another node can obtain that position.
func (r *Primary) record(pos walstream.Position) {
	r.Session.Ledger.Record(r.Database.Name, ledger.Entry{Position: pos})
}

func (r *Primary) checkNewest(ctx context.Context) error {
	if r.Session.Newest == nil {
		return nil
	}
	return r.Session.Newest(ctx, r.Database.Name)
}

// openOrFetch opens the database. If this node has no usable data for it, openOrFetch tries to get the data
// from another node.
func (r *Primary) openOrFetch(ctx context.Context) error {
	d := r.Database
	if r.Session.Compare != nil && d.TXLog.Last(d.Name).IsZero() {
		if err := r.Session.Compare(ctx, d); err != nil {
			return err
		}
	}
	if d.LacksReplica() && !r.Session.Sole() {
		if err := r.findReplica(ctx); err != nil {
			return err
		}
	}
	err := d.Open(ctx, true)
	// An empty file counts as missing, because a reader that opens a missing database creates one.
	nothing := errors.Is(err, dbfile.ErrAbsent) || sqlitedb.Refused(err) == sqlitedb.Empty
	if !d.TXLog.Last(d.Name).IsZero() || err != nil && !nothing {
		return err
	}
	if err == nil {
		if rowless, err := d.Rowless(ctx); err != nil {
			return err
		} else if !rowless {
			return r.completeSeed(ctx)
		}
	}
	if ferr := r.Session.Fetch(ctx, d); !errors.Is(ferr, ErrNoSource) {
		return errors.Join(ferr, d.Open(ctx, true))
	}
	if err != nil {
		return err
	}
	if r := d.Replica().Record(); !r.Mine || r.Open || !r.Position.IsZero() {
		return nil
	}
	// This empty database was made read-only while it waited for data from another node. No reachable node has
	// data for it, so make it writable again.
	_, _, err = d.Unfence(ctx, r.Session.mayWrite)
	return err
}

// completeSeed handles a file that has rows but no log. If it is this node's replica, a crash has interrupted its seed, and
// completeSeed repairs it from another node, as a follower would. It leaves any other file to [dbfile.Database.Adopt].
func (r *Primary) completeSeed(ctx context.Context) error {
	d := r.Database
	if !d.Replica().Record().Mine || r.Session.Registered == nil || !r.Session.Registered(d.Name) {
		return nil
	}
	if fenced, err := d.HasFenceMark(); err != nil || !fenced {
		return err
	}
	if err := r.Session.Fetch(ctx, d); !errors.Is(err, ErrNoSource) {
		return errors.Join(err, d.Open(ctx, true))
	}
	return nil
}

// findReplica copies the database from another node when the primary's own file is missing or unusable. If the
// file is missing, it first reserves the path with an empty read-only database. Otherwise an application could
// create a new database there, which might then be replicated in place of the real one.
func (r *Primary) findReplica(ctx context.Context) error {
	d := r.Database
	if d.Missing() {
		err := d.CreatePlaceholder()
		if r.abandoned(ctx) {
			return errAbandoned
		}
		if err != nil {
			return err
		}
	}
	if err := r.Session.Fetch(ctx, d); err != nil {
		d.Logger.Debug("cannot find a replica", "database", d.Name, "error", err)
		return fmt.Errorf("open %s: %w", d.Path, ErrLost)
	}
	return nil
}

// openEpoch appends a record to the transaction log to mark the start of this primary's epoch, and publishes
// the record.
//
// The record also stores the WAL location at which replication continues. By default that is the WAL's current
// end. Pass written=true if the WAL may hold commits that the transaction log lacks. The location of the last
// logged commit is then kept, so that no commit is skipped.
func (r *Primary) openEpoch(ctx context.Context, last walstream.Header, written bool) (walstream.Header, error) {
	r.noteInherited(last)
	h := last
	h.Kind, h.Time, h.Pre, h.Post.Epoch = walstream.KindEpoch, r.Database.History.Now(), last.Post, r.Session.Epoch
	h.Uncounted = false
	if !written {
		place, err := r.Database.WALEnd(ctx)
		if err != nil {
			return h, err
		}
		h.Place = place
	}
	return h, r.ship(&walstream.Txn{Header: h, Pages: walstream.NoPages})
}

// Ship appends a transaction read from the WAL to the transaction log, and publishes it to the followers. It
// implements [capture.Sink].
func (r *Primary) Ship(_ context.Context, txn *walstream.Txn) error {
	defer r.watchShip()()
	txn.Time = r.Database.History.Now()
	r.noteCommit(txn.Post, 0)
	if err := r.ship(txn); err != nil {
		return err
	}
	r.Database.Progress.SetVisible(txn.Post)
	if r.capturing.Load() {
		r.Session.OnWrite()
	}
	return nil
}

// Busy reports whether databases are queuing to be opened, as after a failover with many tenants. Capture then
// postpones the checkpoints of idle databases, whose fsyncs would delay the others.
func (r *Primary) Busy() bool { return r.Session.queued.Load() > dbfile.UnfenceSlots }

// ship appends a transaction to the log and then sends it to the followers. Logging comes first, so that a
// follower can fetch from this node's log any transaction it has heard of. After the term has ended, ship only
// logs.
func (r *Primary) ship(txn *walstream.Txn) error {
	if r.termEnded.Load() {
		release, err := r.Database.Gate.Enter(r.Session.Epoch)
		if err != nil {
			return fmt.Errorf("log the last commits of %s: %w", txn.Database, err)
		}
		defer release()
	} else if !r.Session.Valid() {
		return fmt.Errorf("ship %s: %w", txn.Database, dbfile.ErrDeposed)
	}
	r.record(txn.Post)
	before, _ := r.Database.TXLog.LastHeader(txn.Database)
	whole, err := walstream.EncodeWithin(txn, stream.MaxRecord, func(record []byte) error {
		if err := r.Database.TXLog.Append(txn, [][]byte{record}); err != nil {
			return err
		}
		r.archive.Touch(int64(len(record)))
		// Do not publish once this node's term has ended. The next primary may lack this commit, and a replica
		// that had applied it would then have to move backwards.
		if !r.termEnded.Load() {
			r.logPublishError(r.Session.Publisher.Publish(&txn.Header, record))
		}
		return nil
	})
	if err == nil && !whole {
		if txn.Post, err = r.Database.TXLog.AppendStream(&txn.Header, txn.Pages); err == nil {
			r.archive.Touch(stream.MaxRecord)
			if !r.termEnded.Load() {
				r.logPublishError(r.Session.Publisher.Announce(&txn.Header))
			}
		}
	}
	if err != nil {
		return fmt.Errorf("log transaction of %s: %w", txn.Database, err)
	}
	if !r.termEnded.Load() {
		r.publishDelta(txn, before.Place)
	}
	return nil
}

// logPublishError logs a failure to publish. It is not fatal, because followers detect the gap and pull.
func (r *Primary) logPublishError(err error) {
	if err != nil {
		r.Database.Logger.Debug("live message was not sent; followers will pull it", "database", r.Database.Name,
			"error", err)
	}
}

var _ capture.Sink = (*Primary)(nil)
