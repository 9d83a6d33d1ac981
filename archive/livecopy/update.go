package livecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
)

// Reasons why the entire database must be downloaded, in addition to those that package restore defines.
var (
	errUnrelated = errors.New("the archive and the replica have different histories")
	errContent   = errors.New("the replica's content does not match its checksum")
	errSmaller   = errors.New("the database is smaller than the changes")
)

// advance updates the replica to the newest state that the latest polls found in any archive destination. If
// the best destination cannot be read, it tries the next. It reports whether the replica's position has
// changed.
func (f *Follower) advance(ctx context.Context, l *live, p *poller) (moved bool) {
	usable := candidates(p.answers(), l.head())
	for _, i := range usable {
		d := p.all[i]
		if !d.polling.IsZero() || time.Now().Before(d.retryAt) || ctx.Err() != nil {
			continue
		}
		began, before := time.Now(), l.position()
		d.readErr = f.updateFrom(ctx, l, d)
		if moved = l.position() != before; d.readErr == nil || moved {
			break
		}
		// Wait as long as the failed attempt took before retrying this destination, so that slow failures leave
		// time for the other destinations.
		d.retryAt = time.Now().Add(time.Since(began))
	}
	// Clear old download errors for stores that have nothing new. No download from them is coming, so the
	// errors would otherwise linger.
	for _, d := range p.all {
		if r := d.answer.relate(l.head()); d.answer.ok() && (r == behind || r == same && l.matchesPosition()) &&
			time.Now().After(d.retryAt) {
			d.readErr = nil
		}
	}
	return moved
}

// updateFrom brings the replica to the state that d has reported, or to a newer one.
func (f *Follower) updateFrom(ctx context.Context, l *live, d *destination) error {
	head, r := d.answer.head, d.answer.relate(l.head())
	at, why := l.position(), error(nil)
	switch {
	case r == same && l.matchesPosition():
		if f.committed.IsZero() {
			f.noteCommit(head.Time, d)
		}
		return l.recordHistory(head, false)
	case r == unrelated && head.Position.Epoch == 0:
		at, why = walstream.Position{}, restore.ErrBegunAnew
	case r == unrelated:
		at, why = walstream.Position{}, errUnrelated
	// The replica has the wrong checksum, so download the entire database. An incremental update can sometimes
	// repair such a mismatch after a crash, but it needs newer commits and a checksum to verify the result.
	// Here the archive lacks one or the other.
	case l.db != nil && !l.matchesPosition() && (r == same || head.Position.Checksum == 0):
		at, why = walstream.Position{}, errContent
	}
	err := f.applyFrom(ctx, l, d, at, r == unrelated, why)
	if !at.IsZero() && (errors.Is(err, apply.ErrChecksum) || errors.Is(err, apply.ErrPageSize)) {
		err = f.applyFrom(ctx, l, d, walstream.Position{}, false, err)
	}
	return err
}

// applyFrom updates the replica from archive store d, starting after the given position. A zero position
// downloads the entire database.
//
// The parameter named switching must be true if d holds a different history, such as another cluster's. The
// parameter named why is the reason for a full download, and is only logged.
func (f *Follower) applyFrom(ctx context.Context, l *live, d *destination, at walstream.Position, switching bool,
	why error) (err error) {
	got, plan, err := f.download(ctx, l, d, at, why)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, got.close()) }()
	// The archive may have changed between the poll and the download. Check that the downloaded state is not
	// older than the replica.
	head := restore.Head{Manifest: plan.Manifest(), Position: got.Position, Incarnation: plan.Incarnation(),
		Fingerprints: d.answer.head.Fingerprints}
	if replica := l.head(); l.db != nil && !switching && !head.Is(replica.Position) && head.Compare(replica) < 0 {
		return fmt.Errorf("%w: it can be restored only to %s, and the replica is at %s", ErrBehind, head.Position,
			replica.Position)
	}
	created := l.db == nil
	if err := l.applyFetched(ctx, got, head); err != nil {
		return err
	}
	if created {
		f.cfg.Logger.Info("replica restored; following the archive", "path", l.path, "position", l.position())
	}
	f.cfg.Logger.Debug("replica updated", "path", l.path, "position", l.position(), "objects", got.Objects,
		"bytes", got.Bytes)
	f.noteCommit(got.Time, d)
	f.update(func(s *Status) { s.Position, s.Time = l.position(), got.Time })
	if head.Compare(d.answer.head) >= 0 {
		d.answer.head = head
	}
	d.answer.continues = true
	return l.recordHistory(head, switching)
}

// noteCommit records the time of the replica's last commit. The primary's clock may run fast, so the time is
// capped at the moment when this host last polled the store.
func (f *Follower) noteCommit(at time.Time, d *destination) {
	if f.committed = at; d.answer.began.Before(at) {
		f.committed = d.answer.began
	}
}

// download fetches from d the pages that are needed to update the replica from the given position. It also
// returns the restore plan that it used.
//
// If other archive destinations are configured, download gives up after it has made no progress for d.stallMax.
// It then doubles that limit, up to [restore.Patience], so that a slow connection eventually succeeds.
func (f *Follower) download(ctx context.Context, l *live, d *destination, at walstream.Position,
	why error) (got *fetched, plan *restore.Plan, err error) {
	alive := func() {}
	if len(f.cfg.Destinations) > 1 {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
		limit := d.stallMax
		stall := time.AfterFunc(limit, func() { cancel(restore.ErrNoResponse) })
		defer stall.Stop()
		alive = func() { stall.Reset(limit) }
		defer func() {
			if err != nil && errors.Is(context.Cause(ctx), restore.ErrNoResponse) {
				d.stallMax = min(2*limit, restore.Patience)
				err = fmt.Errorf("download from %s: %w (no progress for %s)", d.URL, restore.ErrNoResponse, limit)
			}
		}()
	}
	plan, reason, err := d.trail.Plan(ctx, at)
	if err != nil {
		return nil, nil, err
	}
	if plan == nil {
		return nil, nil, fmt.Errorf("plan update: %s changed during the poll", d.URL)
	}
	// The name may have been deleted or reused since the poll.
	held := l.position()
	if held.IsZero() && l.db != nil {
		held = l.history.Reached
	}
	if err := checkIncarnation(restore.Head{Incarnation: plan.Incarnation()}, held); err != nil {
		return nil, nil, err
	}
	if plan.After == 0 && l.db != nil {
		f.cfg.Logger.Warn("downloading the entire database; the pages that differ are applied as one transaction",
			"path", l.path, "archive", d.URL, "position", l.position(), "to", plan.TXID, "bytes", plan.Bytes(),
			"reason", cmp.Or(why, reason, errSmaller))
		f.update(func(s *Status) { s.Anew++ })
	}
	initial := l.db == nil && f.cfg.Progress != nil
	got, err = fetch(ctx, d.trail, plan, l.dir, func(p restore.Progress) {
		alive()
		if initial {
			f.cfg.Progress(p)
		}
	})
	if err != nil || plan.After == 0 || len(l.history.Fingerprints) == 0 {
		return got, plan, err
	}
	// Someone may have replaced the Litestream backup with a different one during the download. Such backups
	// have no database checksums that would reveal this, so check that a file seen earlier is unchanged.
	continues, err := d.trail.Continues(ctx, l.history.Fingerprints)
	if err != nil || !continues {
		return nil, nil, errors.Join(cmp.Or(err, restore.ErrBegunAnew), got.close())
	}
	return got, plan, nil
}
