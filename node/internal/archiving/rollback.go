// Package archiving writes an earlier content of a database, from the archive, on top of the present
// one, as one transaction.
package archiving

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Rollbacks puts databases back to earlier points.
type Rollbacks struct {
	*role.Roles
	archives *Archives
	sync     func(ctx context.Context, database string) (api.Synced, error)
}

// New returns what puts databases back. sync makes a database's commits safe.
func NewRollbacks(r *role.Roles, a *Archives, sync func(context.Context, string) (api.Synced, error)) *Rollbacks {
	return &Rollbacks{Roles: r, archives: a, sync: sync}
}

const (
	// rollbackHold bounds how long writers are kept out until the cluster knows that the
	// archive has to keep what a rollback is about to leave: applications wait for a
	// second and more.
	rollbackHold = 500 * time.Millisecond
	// rollbackTries is how many attempts that time has room for.
	rollbackTries = 5
	// rollbackSettle bounds how long is waited, after it is done, until the archive has
	// what it has left.
	rollbackSettle = 10 * time.Second
)

// rollback is one database that is put back.
type rollback struct {
	d    *database.Database
	term *role.Session
	past *restore.Point

	archives *Archives
}

// Run implements [api.Backend]. The earlier content is restored beside the
// database, and compared with it while writers are held: only what differs is
// written.
func (b *Rollbacks) Run(ctx context.Context, name string, to api.Point, preview bool) (back api.RolledBack, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("roll %s back: %w", name, err)
		}
	}()
	r, err := b.begin(ctx, name, to)
	if err != nil {
		return back, err
	}
	now := b.Shared.TXLog.Last(name)
	back = api.RolledBack{
		Database: name, From: now.TXID.String(), To: r.past.Position.TXID.String(),
		Time: r.past.Time.UTC().Format(time.RFC3339Nano),
	}
	if r.past.Position.TXID >= now.TXID {
		return back, fmt.Errorf("%w: it stands at commit %d, and the newest point there is to go back to is commit %d",
			api.ErrRefused, uint64(now.TXID), uint64(r.past.Position.TXID))
	}
	if preview {
		return back, nil
	}
	if !r.d.RollbackMu.TryLock() {
		return back, fmt.Errorf("%w: another rollback of it is under way", api.ErrRefused)
	}
	defer r.d.RollbackMu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.term.Ctx, cancel)()
	left, pages, err := r.run(ctx)
	if err != nil {
		return back, err
	}
	back.From, back.TXID, back.Pages = left.TXID.String(), (left.TXID + 1).String(), pages
	synced, err := b.sync(ctx, name)
	if err != nil {
		return back, fmt.Errorf("it is done on this node, and not confirmed by a majority: %w", err)
	}
	back.Bookmark = synced.Bookmark
	return back, nil
}

// begin finds out whether and to where the database can be put back.
func (b *Rollbacks) begin(ctx context.Context, name string, to api.Point) (*rollback, error) {
	r, err := b.Roles.Serving(ctx)
	if err != nil {
		return nil, err
	}
	d := b.Databases.Known(name)
	if d == nil {
		return nil, api.ErrUnknownDatabase
	}
	if r.Archiver == nil {
		return nil, fmt.Errorf("%w: this node has no archive to read the past from: start it with --archive URL",
			api.ErrRefused)
	}
	if err := b.Shared.Clock.CheckHost(); err != nil && !to.Time.IsZero() {
		return nil, fmt.Errorf("%w: what time is meant is not known: %w; set the clock right, or name a commit with --txid",
			api.ErrRefused, err)
	}
	if _, err := d.Flush(ctx); err != nil {
		return nil, err
	}
	if err := r.Archiver.Flush(ctx, name); err != nil { // so that the newest points are there to be found
		return nil, err
	}
	p, err := b.archives.Find(ctx, name, restore.Target{TXID: to.TXID, Time: to.Time, Before: to.Before})
	if errors.Is(err, restore.ErrTooLate) {
		err = fmt.Errorf("%w: it stands at commit %d: %w", api.ErrRefused, uint64(b.Shared.TXLog.Last(name).TXID), err)
	}
	if errors.Is(err, restore.ErrTooEarly) || errors.Is(err, restore.ErrBetween) || errors.Is(err, restore.ErrNoDatabase) {
		err = fmt.Errorf("%w: %w", api.ErrRefused, err)
	}
	return &rollback{d: d, term: r, past: p, archives: b.archives}, err
}

// run restores the earlier content and puts it on top. It returns the position
// that was left, and how many pages were written.
func (r *rollback) run(ctx context.Context) (left walstream.Position, pages int, err error) {
	f, err := durable.Nameless(r.d.Dir)
	if err != nil {
		return left, 0, fmt.Errorf("make room for the earlier content: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var h *walstream.Header
	var sums *restore.PageSums
	err = r.archives.Use(ctx, r.past, func(p *restore.Point) (err error) {
		r.past = p
		h, sums, err = p.Write(ctx, f, 0, r.d.ReportRestore)
		return err
	})
	if err != nil {
		return left, 0, err
	}
	to := dbfile.Content{Pages: f, Sums: pagesum.New(h.PageSize)}
	sums.Into(to.Sums)
	for try := 1; ; try++ {
		if err := r.archived(ctx); err != nil {
			return left, 0, err
		}
		late := false
		pages, err = r.d.RollBack(ctx, to, func(at walstream.Position) error {
			hold, cancel := context.WithTimeout(ctx, rollbackHold)
			defer cancel()
			left = at
			err := r.term.Archiver.Keep(hold, r.d.Name, at.TXID)
			late = err != nil && hold.Err() != nil && ctx.Err() == nil
			return err
		}, r.term.Valid)
		switch {
		case err == nil:
			r.d.Logger.Warn("rolled the database back", "database", r.d.Name, "from", left, "to", r.past.Position,
				"time", r.past.Time, "pages", pages)
			r.settle(ctx, left)
			return left, pages, nil
		case !late:
			return left, 0, err
		case try == rollbackTries:
			return left, 0,
				fmt.Errorf("%w: the cluster can't be told of the present state as long as writers can be kept out (%s): %w",
					api.ErrNotServed, rollbackHold, err)
		}
		r.d.Logger.Info("a rollback lets writers in again and is tried anew", "database", r.d.Name, "error", err)
	}
}

// settle waits until the archive has what was left, so that the rollback can be rolled back.
// The archive goes on by itself where that takes longer.
func (r *rollback) settle(ctx context.Context, left walstream.Position) {
	ctx, cancel := context.WithTimeout(ctx, rollbackSettle)
	defer cancel()
	if err := r.archived(ctx); err != nil {
		r.d.Logger.Warn("the archive has not got yet what a rollback has left", "database", r.d.Name, "left", left,
			"error", err)
	}
}

// archived returns once the archive has all that is captured.
func (r *rollback) archived(ctx context.Context) error {
	err := r.term.Archiver.Flush(ctx, r.d.Name)
	if errors.Is(err, archiver.ErrUnknown) {
		err = fmt.Errorf("%w: %w", api.ErrNotServed, err)
	}
	if err != nil {
		return fmt.Errorf("keep the present state in the archive: %w", err)
	}
	return nil
}
