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

// Session is this node's work as primary in one term, as its databases see it.
type Session struct {
	Epoch     walstream.Epoch
	Chosen    bool // the primary before has handed over all that was written there
	Publisher *stream.Publisher
	Valid     func() bool                                // the lease holds now
	Handed    atomic.Bool                                // a switchover puts up the fence itself
	Register  func(ctx context.Context, db string) error // a database begins in this term
	// Registered tells whether the cluster knows a database, or an operator has taken it out; nil: always.
	Registered func(db string) bool
	Wrote      func()      // a transaction of this term was captured
	Sole       func() bool // no other node can be primary
	// Newest returns an error if another node has more of a database that was registered again in this
	// term, with which this node can't go on then; nil: none has.
	Newest func(ctx context.Context, db string) error
	// HandOver makes another node primary. It returns nil once this term has ended, or why
	// no other node can take over.
	HandOver       func(ctx context.Context) error
	HandOverWithin time.Duration // how long that is tried where it has to be; 0: a while
	// Compare returns an error while this node may not adopt its file of a new database, because other hosts have, or
	// may have, another file; nil: there is no comparison.
	Compare func(ctx context.Context, d *Database) error
	// Fetch gets a database of which this node has no row from one that has some. An error
	// wraps [ErrNobodyHas], or says why that has to be waited for.
	Fetch    func(ctx context.Context, d *Database) error
	Archiver *fanout.Archiver // nil: there is no archive
}

// mayWrite tells whether applications may write on this node at this moment.
func (t *Session) mayWrite() bool { return !t.Handed.Load() && t.Valid() }

// goesOn returns true if the term turns out not to be over: a renewal may arrive just after
// the lease's end was seen, and a switchover may fail. It returns false once ctx ends.
func (t *Session) goesOn(ctx context.Context) bool {
	for !t.mayWrite() {
		if !backoff.Sleep(ctx, termLook) {
			return false
		}
	}
	return ctx.Err() == nil
}

// termLook is how often it is looked whether a term that seemed over goes on.
const termLook = 20 * time.Millisecond

// Primary is one database's part in a term as primary. One goroutine runs it.
type Primary struct {
	Database *Database
	Session  *Session
	archive  fanout.Database // nil: there is no archive, or nothing is to be archived yet
	open     bool            // what is captured now was written in this term
	over     bool            // what is captured now came after its end
}

// NewPrimary returns a database's part in a term of this node as primary.
func NewPrimary(d *Database, term *Session) *Primary { return &Primary{Database: d, Session: term} }

// Run captures and ships until ctx ends, and then returns nil with nothing of
// capture left; the fence is the caller's. An error means that this node can't
// be primary any longer. What may pass by itself is tried again.
func (r *Primary) Run(ctx context.Context) error {
	wait, last := backoff.First, ""
	for ctx.Err() == nil {
		err := r.once(ctx)
		if ctx.Err() != nil {
			return nil
		}
		switch {
		case errors.Is(err, dbfile.ErrDeposed), errors.Is(err, capture.ErrFenced) && r.handing():
			if !r.Session.goesOn(ctx) {
				return nil
			}
			continue
		case errors.Is(err, capture.ErrFenced), errors.Is(err, dbfile.ErrDisplaced):
			return fmt.Errorf("capture %s: %w", r.Database.Name, err)
		}
		why := err.Error()
		if r.unmade(err) {
			err = fmt.Errorf("%w: %w", dbfile.ErrNotCreated, err)
			why = "unmade" // whether it has an empty file by now is no news
		}
		r.Database.Progress.SetState(api.StateRefused, err)
		if why != last { // the status says it for as long as it lasts
			r.tellRefused(err)
			last = why
		}
		wait = backoff.Wait(ctx, wait)
	}
	return nil
}

// handing tells whether the mark that capture has seen is a switchover's, which may have failed
// since: then it is gone.
func (r *Primary) handing() bool {
	if r.Session.Handed.Load() {
		return true
	}
	marked, err := r.Database.HasFenceMark()
	return err == nil && !marked
}

// tellRefused says why the database is not replicated now. That an application has not made it
// yet is nothing to worry about.
func (r *Primary) tellRefused(err error) {
	d := r.Database
	if r.unmade(err) {
		d.Logger.Info("waiting for the application to make its database: it is replicated from its first commit on",
			"database", d.Name, "path", d.Path)
		return
	}
	if u, ok := errors.AsType[*dbfile.Undecided](err); ok && !u.Conflict {
		d.Logger.Info("the database is not replicated yet", "database", d.Name, "path", d.Path, "reason", err)
		return
	}
	// one line for all of them, which a log can hold back
	if errors.Is(err, sqlitedb.ErrTooMany) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		d.Logger.Error("some databases are not replicated until that is put right", "error", sqlitedb.ErrTooMany)
		return
	}
	d.Logger.Warn("database is not replicated until that is put right: it is tried again all the time", "database", d.Name,
		"path", d.Path, "error", err)
}

// unmade tells whether an error says that no application has made the database yet.
func (r *Primary) unmade(err error) bool {
	return (errors.Is(err, dbfile.ErrAbsent) || sqlitedb.Refused(err) == sqlitedb.Empty) &&
		r.Database.TXLog.Last(r.Database.Name).IsZero()
}

// once opens the database for writing and captures until its file has to be
// opened anew, or this node is to be primary no longer.
func (r *Primary) once(ctx context.Context) (err error) {
	var c *capture.Capture
	turn := r.Database.OpenLimiter.AcquireBriefly(ctx)
	sqlitedb.Apart(func() { c, err = r.begin(ctx) }) // the rest mostly waits
	turn()
	if err == nil {
		err = r.keep(ctx, c)
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, dbfile.ErrDeposed), errors.Is(err, capture.ErrFenced):
		return err
	case errors.Is(err, dbfile.ErrDisplaced):
		return errors.Join(err, r.Database.CloseDisplaced(ctx))
	}
	return errors.Join(err, r.Database.Close(ctx))
}

// keep captures. Capture holds the WAL over what passes by itself (a full
// disk), so that nothing is missed meanwhile.
func (r *Primary) keep(ctx context.Context, c *capture.Capture) (err error) {
	r.Database.dropFetched()
	r.Database.SetCapture(c)
	r.open = true
	defer func() {
		if ctx.Err() != nil {
			r.closeWithTail(c)
		}
		r.open = false
		r.Database.SetCapture(nil)
		err = errors.Join(err, c.Close())
	}()
	wait := backoff.First
	for {
		r.Database.Progress.SetVisible(c.Position())
		r.Database.Progress.SetState(api.StatePrimary, nil)
		started := time.Now()
		err := c.Run(ctx)
		if ctx.Err() == nil && displaced(err) {
			if err = r.leave(ctx, c, err); err != nil {
				return err
			}
			continue // over pages that are damaged
		}
		if errors.Is(err, dbfile.ErrDeposed) && r.Session.goesOn(ctx) { // nothing is missed: it holds the WAL
			r.Database.Logger.Info("the lease was renewed at the last moment: capture goes on", "database", r.Database.Name)
			continue
		}
		if ctx.Err() != nil || final(err) {
			return err
		}
		if time.Since(started) > backoff.Longest {
			wait = backoff.First
		}
		r.Database.Progress.SetState(api.StatePrimary, err)
		r.Database.Logger.Error("commits are not captured at the moment; none is missed", "database", r.Database.Name,
			"error", err, "retry_in", wait)
		wait = backoff.Wait(ctx, wait)
	}
}

// closeWithTail closes the database at the end of the term with all that was committed in the log: the
// next candidate asks for that, and a file's last commits would be on this node alone. The log takes them
// unless a later epoch was promised. What fails is left to who closes every database after this.
func (r *Primary) closeWithTail(c *capture.Capture) {
	if r.Session.Handed.Load() || r.Session.Sole() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), tailWait)
	defer cancel()
	r.over = true
	defer func() { r.over = false }()
	lock, err := c.Drain(ctx)
	if err == nil {
		err = r.Database.FenceHeld(ctx, lock)
	}
	if err != nil {
		r.Database.Logger.Debug("capture the last commits of the term", "database", r.Database.Name, "error", err)
	}
}

// tailWait bounds how long that waits for a write transaction.
const tailWait = 100 * time.Millisecond

// final tells whether a capture can't go on by being run again.
func final(err error) bool {
	return slices.ContainsFunc([]error{
		capture.ErrFenced, capture.ErrReplaced, capture.ErrPageSize, capture.ErrRewritten, capture.ErrDiscontinuous,
	}, func(end error) bool { return errors.Is(err, end) })
}

// begin makes the database ready to be captured: adopted if it is new, its
// epoch record logged and shipped, its fence lifted, and what the application
// wrote while nobody captured shipped on top.
func (r *Primary) begin(ctx context.Context) (*capture.Capture, error) {
	d := r.Database
	if err := r.openFirst(ctx); err != nil {
		return nil, err
	}
	if d.TXLog.Last(d.Name).IsZero() {
		if err := d.Adopt(ctx, r.Session.Epoch, r.Session.Register); err != nil {
			return nil, fmt.Errorf("adopt %s: %w", d.Path, err)
		}
		if err := d.EndComparison(); err != nil {
			return nil, err
		}
	} else if err := r.newest(ctx); err != nil {
		return nil, err
	} else if r.Session.Registered != nil && !r.Session.Registered(d.Name) { // it was adopted by a process that died then
		if err := r.Session.Register(ctx, d.Name); err != nil {
			return nil, fmt.Errorf("register %s: %w", d.Name, err)
		}
	}
	record := d.Replica.Record()
	written := record.Open || !record.Mine // what applications have written on top is captured
	last, _ := d.TXLog.LastHeader(d.Name)
	var err error
	if last.Post.Epoch < r.Session.Epoch {
		if last, err = r.openEpoch(ctx, last, written); err != nil {
			return nil, err
		}
	}
	if !written {
		if !r.Session.Chosen && !r.Session.Sole() { // else nothing of what the primary before wrote is lost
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
	if err == nil && written { // whatever the file was before, it is the database now
		if err = d.Replica.ExpectWriters(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err == nil && r.Session.Archiver != nil {
		r.archive = r.Session.Archiver.Database(d.Name)
	}
	return c, err
}

func (r *Primary) newest(ctx context.Context) error {
	if r.Session.Newest == nil {
		return nil
	}
	return r.Session.Newest(ctx, r.Database.Name)
}

// openFirst opens the database. Where this node has no row of it, and never had, another node
// may.
func (r *Primary) openFirst(ctx context.Context) error {
	d := r.Database
	if r.Session.Compare != nil && d.TXLog.Last(d.Name).IsZero() {
		if err := r.Session.Compare(ctx, d); err != nil {
			return err
		}
	}
	if d.LacksReplica() && !r.Session.Sole() {
		if err := r.findCopy(ctx); err != nil {
			return err
		}
	}
	err := d.Open(ctx, true)
	nothing := errors.Is(err, dbfile.ErrAbsent) || sqlitedb.Refused(err) == sqlitedb.Empty // which a reader makes
	if !d.TXLog.Last(d.Name).IsZero() || err != nil && !nothing {
		return err
	}
	if err == nil {
		if rowless, err := d.Rowless(ctx); err != nil || !rowless {
			return err
		}
	}
	if ferr := r.Session.Fetch(ctx, d); !errors.Is(ferr, ErrNobodyHas) {
		return errors.Join(ferr, d.Open(ctx, true))
	}
	if err != nil {
		return err
	}
	if r := d.Replica.Record(); !r.Mine || r.Open || !r.Position.IsZero() {
		return nil
	}
	// It was to become a copy of what nobody has now: an application can go on with it.
	if err := d.Replica.Fence(ctx); err != nil {
		return err
	}
	_, err = d.Replica.Unfence(ctx)
	return err
}

// findCopy gets a database of which this node has the log alone from one that has come back with a copy.
// Until then no application can make another one in its place, which would be the cluster's.
func (r *Primary) findCopy(ctx context.Context) error {
	d := r.Database
	if d.Missing() {
		if err := d.CreatePlaceholder(); err != nil {
			return err
		}
	}
	if err := r.Session.Fetch(ctx, d); err != nil {
		d.Logger.Debug("look for a copy", "database", d.Name, "error", err)
		return fmt.Errorf("open %s: %w", d.Path, ErrLost)
	}
	return nil
}

// openEpoch logs and ships the record that begins the epoch for a database. It
// has a place in the WAL: where a copy stands that holds the log and nothing
// else, or the one logged last, behind which the application may have gone on.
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

// Ship logs a captured transaction and publishes it. It implements
// [capture.Sink].
func (r *Primary) Ship(_ context.Context, txn *walstream.Txn) error {
	txn.Time = r.Database.Now()
	if err := r.ship(txn); err != nil {
		return err
	}
	r.Database.Progress.SetVisible(txn.Post)
	if r.open {
		r.Session.Wrote()
	}
	return nil
}

// ship logs before it publishes: what a follower has, a pull can find here.
func (r *Primary) ship(txn *walstream.Txn) error {
	if r.over {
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
		if !r.over { // the next primary may go on without it, and no reader's copy goes back
			r.published(r.Session.Publisher.Publish(&txn.Header, record))
		}
		return nil
	})
	if err == nil && !whole {
		if txn.Post, err = r.Database.TXLog.AppendStream(&txn.Header, txn.Pages); err == nil {
			r.archive.Touch(stream.MaxRecord)
			if !r.over {
				r.published(r.Session.Publisher.Announce(&txn.Header))
			}
		}
	}
	if err != nil {
		return fmt.Errorf("log transaction of %s: %w", txn.Database, err)
	}
	return nil
}

// published notes a message that could not be sent: followers will find the gap
// and pull, so it stops nothing.
func (r *Primary) published(err error) {
	if err != nil {
		r.Database.Logger.Debug("live message was not sent: followers will pull it", "database", r.Database.Name,
			"error", err)
	}
}

var _ capture.Sink = (*Primary)(nil)
