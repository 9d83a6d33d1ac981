package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// dropInterval is the longest time between two checks for deleted databases whose retention has passed. A check
// sends no request unless one is due.
const dropInterval = time.Minute

// runDrops removes the objects of deleted databases after the retention period, until ctx is done.
func (a *Archiver) runDrops(ctx context.Context) {
	retryAt := map[string]time.Time{}
	// The first checks come sooner, because the term may be short.
	for began := time.Now(); store.Pause(ctx, max(time.Second, min(dropInterval, a.policy().Retention/4, time.Since(began)))) == nil; {
		for name, m := range a.dueDrops() {
			if time.Now().Before(retryAt[name]) {
				continue
			}
			delete(retryAt, name)
			held, err := a.drop(ctx, name)
			if ctx.Err() != nil {
				return
			}
			if held || errors.Is(err, store.ErrDenied) || errors.Is(err, errIgnored) {
				retryAt[name] = time.Now().Add(min(retryDenied, a.policy().Retention))
			}
			if err != nil {
				err = fmt.Errorf("remove the deleted database %s from the archive: %w", name, err)
				a.cfg.Logger.Warn("cannot remove a deleted database from the archive; retrying", "database", name, "error", err)
			}
			a.mu.Lock()
			m.err = err
			a.mu.Unlock()
		}
	}
}

// dueDrops returns the names that have a deletion which is older than the retention by this host's clock.
func (a *Archiver) dueDrops() map[string]*marked {
	a.mu.Lock()
	defer a.mu.Unlock()
	due := map[string]*marked{}
	for name, m := range a.marks {
		if a.mayDropLocked() && !m.deleted.IsZero() && time.Since(m.deleted) >= a.cfg.Policy.Retention+a.cfg.Policy.Grace {
			due[name] = m
		}
	}
	return due
}

// mayDropLocked reports whether the current retention and hold have been in force for the grace period, within which
// an operator can correct a mistake.
func (a *Archiver) mayDropLocked() bool {
	inForce := time.Since(a.shortened)
	if a.cfg.RetentionSince != nil {
		inForce = max(inForce, time.Since(a.cfg.RetentionSince()))
	}
	return a.cfg.Hold != HoldAll && inForce >= a.cfg.Policy.Grace
}

// drop removes the incarnations of a name whose deletion is older than the retention by the store's clock. It selects
// objects by their position alone, so it cannot touch a later incarnation. After a crash, it can be repeated,
// because it deletes the marks last. held is true if [Config.Hold] exempts the objects.
func (a *Archiver) drop(ctx context.Context, name string) (held bool, err error) {
	s, err := a.cfg.DeleteStore(ctx)
	if err != nil {
		return false, err
	}
	now, err := a.storeTime(ctx, s)
	if err != nil {
		return false, err
	}
	epochs, marks, err := restore.NewSource(s, name).Marks(ctx)
	if err != nil {
		return false, err
	}
	want := a.cfg.Registry.Registration(name)
	a.mu.Lock()
	policy, hold, may := a.cfg.Policy, a.cfg.Hold, a.mayDropLocked()
	a.mu.Unlock()
	if !may {
		return false, nil
	}
	end := expiredUntil(marks, want, now.Add(-policy.Retention-policy.Grace))
	if !end.IsZero() && len(epochs) > 0 && epochs[0] < hold {
		return true, nil
	}
	deleted := 0
	for _, epoch := range epochs {
		if epoch <= end.Epoch {
			n, err := dropObjects(ctx, s, name, epoch, end)
			if deleted += n; err != nil {
				return false, err
			}
		}
	}
	if deleted > 0 {
		a.cfg.Logger.Info("removed a deleted database from the archive", "database", name, "objects", deleted)
	}
	return false, a.finishDrop(ctx, s, name, end)
}

// expiredUntil returns the end of the newest incarnation that was deleted before the cutoff, or zero. It
// ignores a deletion that the cluster does not know, because the cluster may have been
// recovered from a node that still had the database.
func expiredUntil(marks layout.Marks, known Registration, cutoff time.Time) (end walstream.Position) {
	for _, i := range marks.Incarnations() {
		if i.Until.IsZero() || i.Until.Compare(known.Deleted) > 0 || i.Deleted.After(cutoff) {
			break
		}
		end = i.Until
	}
	return end
}

// dropObjects deletes a folder's objects up to the given position, and returns their number. It keeps the manifest of
// the position's own epoch, which a later incarnation may use.
func dropObjects(ctx context.Context, s store.Store, name string, epoch walstream.Epoch, end walstream.Position) (int, error) {
	f := epochFolder{Epoch: layout.Epoch{Epoch: epoch}}
	if err := f.list(ctx, s, name); err != nil {
		return 0, err
	}
	if epoch < end.Epoch {
		return removeRange(ctx, s, name, f, Range{Epoch: epoch, Folder: true})
	}
	deleted := 0
	for l, all := range f.levels {
		if slices.ContainsFunc(all, func(o layout.Listed) bool { return o.Max <= end.TXID }) {
			n, err := removeRange(ctx, s, name, f, Range{Epoch: epoch, Level: layout.Level(l), Max: end.TXID})
			if deleted += n; err != nil {
				return deleted, err
			}
		}
	}
	return deleted, nil
}

// finishDrop deletes the manifest, the holds and the marks that the incarnations up to end leave behind. If the name was reused,
// the mark at end stays, because it is the start of the next incarnation.
//
// It holds the name's semaphore, so a database that reuses the name meanwhile starts to upload only afterwards, and
// writes that mark again.
func (a *Archiver) finishDrop(ctx context.Context, s store.Store, name string, end walstream.Position) error {
	m, unlock, err := a.lockMarks(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	index, err := restore.NewSource(s, name).Index(ctx)
	if err != nil {
		return err
	}
	marks, want := index.Marks, a.cfg.Registry.Registration(name)
	if !a.cfg.Registry.Valid() {
		return errDeposed
	}
	unused := want == Registration{Kind: layout.Deleted, Deleted: end}
	if f := (epochFolder{Epoch: layout.Epoch{Epoch: end.Epoch}}); !end.IsZero() && (unused || end.Epoch < a.cfg.Epoch) {
		whole := Range{Epoch: end.Epoch, Folder: true}
		if err = f.list(ctx, s, name); err == nil && len(f.keys(layout.Folder{}, whole)) == 0 {
			_, err = removeRange(ctx, s, name, f, whole)
		}
	}
	for _, r := range index.Abandonments {
		dropped := unused || r.Epoch < end.Epoch
		if err == nil && dropped {
			err = s.Delete(ctx, r.Key(name))
		}
	}
	var next time.Time
	last := slices.IndexFunc(marks, func(m layout.Mark) bool { return m.Kind == layout.Deleted && m.At == end })
	for i, mark := range marks {
		switch {
		case err == nil && (i < last || unused):
			err = s.Delete(ctx, mark.Key(name))
		case i > last && mark.Kind == layout.Deleted && next.IsZero() && mark.At.Compare(want.Deleted) <= 0:
			next = mark.Written
		}
	}
	if err == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		if m.deleted = next; unused && m.users == 1 {
			delete(a.marks, name)
		}
	}
	return err
}
