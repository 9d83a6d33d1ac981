package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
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
	// Reports whether this node may still write: its lease is valid and the guard process has not fenced this
	// epoch.
	Valid func() bool
	// Set during a switchover or a clean shutdown. That code, not [Primary], then makes the databases
	// read-only.
	HandingOver atomic.Bool
	Register    func(ctx context.Context, db string) error // adds a new database to the cluster state
	// Registered reports whether the cluster state has any record of a database, even one that marks it as
	// unregistered. If the field is nil, every database counts as registered.
	Registered func(db string) bool
	OnWrite    func()      // called for each captured transaction that was written in this term
	Sole       func() bool // reports whether no other node can become primary
	// Newest, if not nil, checks that this node's file is not out of date when a database was registered again
	// in this term. It returns an error if another node may have newer data, or if the cluster state cannot be
	// updated. This node must then not accept writes to the database.
	Newest func(ctx context.Context, db string) error
	// HandOver switches over to another node. It returns nil once this term has ended, or an error if no node
	// can take over.
	HandOver       func(ctx context.Context) error
	HandOverWithin time.Duration // how long to retry a required switchover; 0 means the default
	// Compare, if not nil, is called before this node starts to replicate its local file as a new database. It
	// returns an error while other hosts have, or may have, a different file for that database.
	Compare func(ctx context.Context, d *Database) error
	// Fetch copies a database from another node when this node has no usable data for it. The error wraps
	// [ErrNoSource] if no reachable node has any data. Other errors explain why the caller must wait.
	Fetch    func(ctx context.Context, d *Database) error
	Archiver *fanout.Archiver // nil if there is no archive, or if the archiver failed to start
}

// mayWrite reports whether applications may currently write on this node.
func (t *Session) mayWrite() bool { return !t.HandingOver.Load() && t.Valid() }

// awaitWritable blocks until applications may write again and returns true, or returns false when ctx is
// done. A term that seemed over can continue: a renewal may arrive just after the lease expired, or a
// switchover may fail.
func (t *Session) awaitWritable(ctx context.Context) bool {
	for !t.mayWrite() {
		if !backoff.Sleep(ctx, termPollInterval) {
			return false
		}
	}
	return ctx.Err() == nil
}

// termPollInterval is how often awaitWritable checks the lease.
const termPollInterval = 20 * time.Millisecond

// Primary captures the commits of one database for one term, logs them and publishes them to the followers.
// [Primary.Run] does this work in a single goroutine.
type Primary struct {
	Database *Database
	Session  *Session
	// This database's handle in the archiver. It is unset if the term has no archiver, and until capture has
	// started.
	archive fanout.Database
	// Set while runCapture runs, that is, once startup has finished. Transactions shipped during startup were
	// committed before this term, so they do not trigger Session.OnWrite.
	capturing bool
	termEnded bool // the term has ended, and its last commits are being captured
}

// NewPrimary returns a Primary that replicates d during the given term.
func NewPrimary(d *Database, term *Session) *Primary { return &Primary{Database: d, Session: term} }

// Run captures and ships transactions until ctx is done, then stops capture and returns nil. The caller is
// responsible for fencing. Transient errors are retried; a returned error means that this node can no
// longer be primary.
func (r *Primary) Run(ctx context.Context) error {
	wait, last := backoff.MinDelay, ""
	for ctx.Err() == nil {
		began := time.Now()
		err := r.runOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		switch {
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
			// The errors for a missing file and an empty file differ. Treat them as one, so that only one message is
			// logged.
			why = "unmade"
		}
		r.Database.Progress.SetState(api.StateRefused, err)
		if why != last { // Log only when the reason changes. The status keeps showing it.
			r.logRefused(err)
			last = why
		}
		if errors.Is(err, sqlitedb.ErrMalformed) { // Wait longer, because each attempt reads the whole file.
			backoff.Sleep(ctx, time.Since(began))
		}
		wait = backoff.Wait(ctx, wait)
	}
	return nil
}

// fencedBySwitchover is called after capture has stopped because the file was fenced (marked read-only). It
// reports whether a switchover did that: either one is in progress, or the mark is gone again because a
// failed switchover removed it.
func (r *Primary) fencedBySwitchover() bool {
	if r.Session.HandingOver.Load() {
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
	// Omit the database name, so that the logger can suppress repeats of this message.
	if errors.Is(err, sqlitedb.ErrTooMany) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		d.Logger.Error("some databases are not replicated until this error is fixed", "error", sqlitedb.ErrTooMany)
		return
	}
	d.Logger.Warn("database is not replicated until this error is fixed; retrying", "database", d.Name,
		"path", d.Path, "error", err)
}

// notCreated reports whether err means that no application has created the database yet.
func (r *Primary) notCreated(err error) bool {
	return (errors.Is(err, dbfile.ErrAbsent) || sqlitedb.Refused(err) == sqlitedb.Empty) &&
		r.Database.TXLog.Last(r.Database.Name).IsZero()
}

// runOnce unfences the database and captures it until the file must be reopened or the term ends.
func (r *Primary) runOnce(ctx context.Context) (err error) {
	var c *capture.Capture
	release := r.Database.OpenLimiter.AcquireBriefly(ctx)
	// Call r.begin on a temporary goroutine, so that the stack of this long-lived goroutine stays small.
	sqlitedb.Apart(func() { c, err = r.begin(ctx) })
	release()
	if err == nil {
		err = r.runCapture(ctx, c)
	}
	if errors.Is(err, errWALLost) {
		valid := func() bool { return r.Session.Sole() || r.Session.mayWrite() }
		err = errors.Join(err, r.Database.RestoreLostWAL(ctx, valid))
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, dbfile.ErrDeposed), errors.Is(err, capture.ErrFenced):
		return err
	case errors.Is(err, dbfile.ErrDisplaced):
		return errors.Join(err, r.Database.CloseDisplaced(ctx))
	}
	return errors.Join(err, r.Database.Close(ctx))
}

// runCapture runs c until ctx is done or an unrecoverable error occurs. After a transient error, such as a
// full disk, it retries with the same capture, whose read lock on the WAL ensures that no commit is missed.
func (r *Primary) runCapture(ctx context.Context, c *capture.Capture) (err error) {
	r.Database.removeSpools()
	r.Database.SetCapture(c)
	r.capturing = true
	defer func() {
		if ctx.Err() != nil {
			r.drainAndFence(c)
		}
		r.capturing = false
		r.Database.SetCapture(nil)
		err = errors.Join(err, c.Close())
	}()
	wait := backoff.MinDelay
	for {
		r.Database.Progress.SetVisible(c.Position())
		r.Database.Progress.SetState(api.StatePrimary, nil)
		started := time.Now()
		err := c.Run(ctx)
		if ctx.Err() == nil && displaced(err) {
			if err = r.handleDisplaced(ctx, c, err); err != nil {
				return err
			}
			continue // capture continues, without the damaged pages
		}
		// The lease has expired. Resume if a late renewal arrives. No commit was missed, because capture still
		// holds its read lock on the WAL.
		if errors.Is(err, dbfile.ErrDeposed) && r.Session.awaitWritable(ctx) {
			r.Database.Logger.Info("the lease was renewed just in time; capture continues", "database", r.Database.Name)
			continue
		}
		if ctx.Err() != nil || unrecoverable(err) {
			return err
		}
		if time.Since(started) > backoff.MaxDelay {
			wait = backoff.MinDelay
		}
		r.Database.Progress.SetState(api.StatePrimary, err)
		r.Database.Logger.Error("commit capture is interrupted; no commits will be missed", "database", r.Database.Name,
			"error", err, "retry_in", wait)
		wait = backoff.Wait(ctx, wait)
	}
}

// drainAndFence logs the last commits at the end of a term and fences the database. Otherwise those commits
// would exist only in this node's file, where the next candidate cannot see them. They are not logged if
// this node has already promised a later epoch.
//
// It does nothing during a switchover or on a sole voter. After a failure, the database stays unfenced
// until the caller of Run fences all databases.
func (r *Primary) drainAndFence(c *capture.Capture) {
	if r.Session.HandingOver.Load() || r.Session.Sole() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), tailWait)
	defer cancel()
	r.termEnded = true
	defer func() { r.termEnded = false }()
	lock, err := c.Drain(ctx)
	if err == nil {
		err = r.Database.FenceHeld(ctx, lock)
	}
	if err != nil {
		r.Database.Logger.Debug("cannot capture the last commits of the term", "database", r.Database.Name, "error", err)
	}
}

// tailWait limits how long drainAndFence waits for a write transaction.
const tailWait = 100 * time.Millisecond

// unrecoverable reports whether rerunning the same capture cannot fix err.
func unrecoverable(err error) bool {
	return slices.ContainsFunc([]error{
		capture.ErrFenced, capture.ErrReplaced, capture.ErrPageSize, capture.ErrRewritten, capture.ErrDiscontinuous,
	}, func(end error) bool { return errors.Is(err, end) })
}

// begin prepares the database and starts capturing it. If the database has no log yet, its file becomes the
// first transaction. begin then logs and publishes the record that starts the epoch, if the log lacks it, and
// makes the file writable. Finally it ships any commits that applications made while capture was not running.
func (r *Primary) begin(ctx context.Context) (*capture.Capture, error) {
	d := r.Database
	if err := r.openOrFetch(ctx); err != nil {
		return nil, err
	}
	if d.TXLog.Last(d.Name).IsZero() {
		if err := d.Adopt(ctx, r.Session.Epoch, r.Session.Register); err != nil {
			return nil, fmt.Errorf("adopt %s: %w", d.Path, err)
		}
		if err := d.EndComparison(); err != nil {
			return nil, err
		}
	} else if err := r.checkNewest(ctx); err != nil {
		return nil, err
	} else if r.Session.Registered != nil && !r.Session.Registered(d.Name) { // The database has a log but is not in the cluster state: the node died between creating the log and registering it.
		if err := r.Session.Register(ctx, d.Name); err != nil {
			return nil, fmt.Errorf("register %s: %w", d.Name, err)
		}
	}
	record := d.Replica.Record()
	// written is true if applications may have made commits that the log lacks. Capture then ships those
	// commits.
	written := record.Open || !record.Mine
	last, _ := d.TXLog.LastHeader(d.Name)
	var err error
	if last.Post.Epoch < r.Session.Epoch {
		if last, err = r.openEpoch(ctx, last, written); err != nil {
			return nil, err
		}
	}
	if !written {
		// After a failover, change the schema version so that connections reload the schema: they may have cached
		// changes that the failover lost. This is unnecessary after a switchover or on a sole voter, where no
		// commits are lost.
		if !r.Session.AfterSwitchover && !r.Session.Sole() {
			if last, err = d.RenewSchema(ctx, r.Session.Epoch, last, r.ship); err != nil {
				return nil, err
			}
		}
		if err := d.Replica.ExpectWriters(); err != nil {
			return nil, err
		}
	}
	place, lifted, err := d.Unfence(ctx, r.Session.mayWrite)
	if err != nil {
		return nil, err
	}
	if lifted && !written {
		last.Place = place
	}
	c, err := d.Resume(ctx, dbfile.CaptureOptions{Epoch: r.Session.Epoch, Sink: r, Sole: r.Session.Sole()}, last)
	// Capture accepted the file's content, so durably record that applications may write to this file.
	if err == nil && written {
		if err = d.Replica.ExpectWriters(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err == nil && r.Session.Archiver != nil {
		r.archive = r.Session.Archiver.Database(d.Name)
	}
	return c, err
}

func (r *Primary) checkNewest(ctx context.Context) error {
	if r.Session.Newest == nil {
		return nil
	}
	return r.Session.Newest(ctx, r.Database.Name)
}

// openOrFetch opens the database, and fetches it from another node if necessary. It tries to fetch if this
// node has neither a log nor any rows for the database. It also does so if this node has a log but no usable
// replica, unless it is the only voter.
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
		if rowless, err := d.Rowless(ctx); err != nil || !rowless {
			return err
		}
	}
	if ferr := r.Session.Fetch(ctx, d); !errors.Is(ferr, ErrNoSource) {
		return errors.Join(ferr, d.Open(ctx, true))
	}
	if err != nil {
		return err
	}
	if r := d.Replica.Record(); !r.Mine || r.Open || !r.Position.IsZero() {
		return nil
	}
	// No node has the database. But this file, which has no rows, was made read-only in order to receive a
	// replica. Make it writable again for the application.
	if err := d.Replica.Fence(ctx); err != nil {
		return err
	}
	_, err = d.Replica.Unfence(ctx)
	return err
}

// findReplica fetches a replica from another node when this node has only the database's log. If the file
// is missing, it first creates a placeholder. That prevents applications from creating a new file, which
// would replace the cluster's database.
func (r *Primary) findReplica(ctx context.Context) error {
	d := r.Database
	if d.Missing() {
		if err := d.CreatePlaceholder(); err != nil {
			return err
		}
	}
	if err := r.Session.Fetch(ctx, d); err != nil {
		d.Logger.Debug("cannot find a replica", "database", d.Name, "error", err)
		return fmt.Errorf("open %s: %w", d.Path, ErrLost)
	}
	return nil
}

// openEpoch logs and ships the record that starts the epoch for this database. The record holds the WAL
// location at which capture resumes. If written is true, applications may have made commits that the log
// lacks, so that location is the last logged one. Otherwise it is the current end of the WAL.
func (r *Primary) openEpoch(ctx context.Context, last walstream.Header, written bool) (walstream.Header, error) {
	h := last
	h.Kind, h.Time, h.Pre, h.Post.Epoch = walstream.KindEpoch, r.Database.Now(), last.Post, r.Session.Epoch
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

// Ship logs a captured transaction and publishes it to the followers. It implements [capture.Sink].
func (r *Primary) Ship(_ context.Context, txn *walstream.Txn) error {
	txn.Time = r.Database.Now()
	if err := r.ship(txn); err != nil {
		return err
	}
	r.Database.Progress.SetVisible(txn.Post)
	if r.capturing {
		r.Session.OnWrite()
	}
	return nil
}

// ship appends a transaction to the log and then, unless the term has ended, publishes it. That order
// ensures that anything a follower has received can also be pulled from this node.
func (r *Primary) ship(txn *walstream.Txn) error {
	if r.termEnded {
		release, err := r.Database.Gate.Enter(r.Session.Epoch)
		if err != nil {
			return fmt.Errorf("log the last commits of %s: %w", txn.Database, err)
		}
		defer release()
	} else if !r.Session.Valid() {
		return fmt.Errorf("ship %s: %w", txn.Database, dbfile.ErrDeposed)
	}
	whole, err := walstream.EncodeWithin(txn, stream.MaxRecord, func(record []byte) error {
		if err := r.Database.TXLog.Append(txn, [][]byte{record}); err != nil {
			return err
		}
		r.archive.Touch(int64(len(record)))
		// Do not publish once this node's term has ended. The next primary may lack this commit, and a replica
		// that had applied it would then have to move backwards.
		if !r.termEnded {
			r.logPublishError(r.Session.Publisher.Publish(&txn.Header, record))
		}
		return nil
	})
	if err == nil && !whole {
		if txn.Post, err = r.Database.TXLog.AppendStream(&txn.Header, txn.Pages); err == nil {
			r.archive.Touch(stream.MaxRecord)
			if !r.termEnded {
				r.logPublishError(r.Session.Publisher.Announce(&txn.Header))
			}
		}
	}
	if err != nil {
		return fmt.Errorf("log transaction of %s: %w", txn.Database, err)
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
