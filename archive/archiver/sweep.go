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

// epochFolder is one folder of a database as a sweep finds it.
type epochFolder struct {
	layout.Epoch
	levels [layout.LevelSnapshot + 1][]layout.Listed // in order
	limit  walstream.TXID                            // what of it counts; 0: it is not on the chain of the newest
}

// look lists all folders of a database that have a manifest, in the order of their
// epochs.
func look(ctx context.Context, s store.Store, db string) ([]*epochFolder, error) {
	epochs, err := restore.NewSource(s, db).Epochs(ctx)
	if err != nil {
		return nil, err
	}
	var folders []*epochFolder
	for _, epoch := range epochs {
		place := layout.EpochFolder(db, epoch, s.Directory())
		text, err := readAll(ctx, s, place.Manifest())
		if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrSealed) { // one that no key opens is left alone
			continue
		}
		if err != nil {
			return nil, err
		}
		f := &epochFolder{}
		if f.Epoch, err = layout.DecodeEpoch(text, db, epoch); err != nil {
			return nil, fmt.Errorf("%s: %w", place.Manifest(), err)
		}
		for _, l := range layout.Levels() {
			if f.levels[l], err = place.List(ctx, s, l, 0); err != nil {
				return nil, err
			}
		}
		folders = append(folders, f)
	}
	chain(folders)
	return folders, nil
}

// chain sets what counts of each folder: all of the newest, of its parents what is
// before the branch.
func chain(folders []*epochFolder) {
	want, limit := walstream.Epoch(0), ^walstream.TXID(0)
	for i, f := range slices.Backward(folders) {
		if i == len(folders)-1 || f.Epoch.Epoch == want {
			f.limit = limit
			want, limit = f.Parent, min(limit, f.Branch)
		}
	}
}

// sweepable returns what of a database need not be kept, and when more of it will
// not need to be; zero: nothing, as long as nothing is added.
//
// A snapshot is the base of the time that can be restored: the newest one that is
// older than the retention. What is before it goes. So do segments that have been
// merged, once they are as old as the detail of their level, and folders that no
// later one goes on from, when all in them is older than the retention.
func sweepable(p Policy, folders []*epochFolder, now time.Time) (ranges []Range, next time.Time) {
	w := &sweep{policy: p, now: now}
	based := false
	for _, f := range slices.Backward(folders) {
		if f.limit == 0 || based {
			w.folder(f, based && f.limit != 0)
			continue
		}
		based = w.base(f)
		w.merged(f)
	}
	return w.ranges, w.next
}

// sweep is one look at what need not be kept.
type sweep struct {
	policy Policy
	now    time.Time
	ranges []Range
	next   time.Time
}

// old tells whether something of that time is as old as a limit; if not, when it
// will be is noted.
func (w *sweep) old(t time.Time, limit time.Duration) bool {
	at := t.Add(limit)
	if !at.After(w.now) {
		return true
	}
	if w.next.IsZero() || at.Before(w.next) {
		w.next = at
	}
	return false
}

// base finds the base snapshot in a folder, and lets go of what is before it.
func (w *sweep) base(f *epochFolder) bool {
	for _, sn := range slices.Backward(f.levels[layout.LevelSnapshot]) {
		if sn.Max > f.limit || !w.old(sn.Written, w.policy.Retention) {
			continue
		}
		for _, l := range layout.Levels() {
			through := sn.Max
			if l == layout.LevelSnapshot {
				through--
			}
			w.upTo(f, l, through)
		}
		return true
	}
	return false
}

// upTo lets go of the objects of a level that end at or before a transaction, if
// there are any.
func (w *sweep) upTo(f *epochFolder, l layout.Level, through walstream.TXID) {
	if all := f.levels[l]; len(all) > 0 && all[0].Max <= through {
		w.ranges = append(w.ranges, Range{Epoch: f.Epoch.Epoch, Level: l, Max: through, At: w.now})
	}
}

// merged lets go of segments that have been merged long enough ago: of each level
// from its beginning on, and only all that are in one of a higher level, so that
// from the end of that one on the rest can be used.
func (w *sweep) merged(f *epochFolder) {
	for l, detail := range w.policy.Detail {
		var through walstream.TXID
		for _, o := range f.levels[l] {
			in, ok := f.covering(layout.Level(l), o.Segment)
			if !ok || !w.old(o.Written, detail) {
				break
			}
			if in.Max == o.Max {
				through = o.Max
			}
		}
		w.upTo(f, layout.Level(l), through)
	}
}

// covering returns the segment of the lowest higher level that counts and has all
// that one has.
func (f *epochFolder) covering(l layout.Level, o layout.Segment) (layout.Segment, bool) {
	for _, higher := range f.levels[l+1 : layout.LevelSnapshot] {
		i, found := slices.BinarySearchFunc(higher, o.Min, func(h layout.Listed, txid walstream.TXID) int {
			switch {
			case h.Max < txid:
				return -1
			case h.Min > txid:
				return 1
			}
			return 0
		})
		// a whole database has no history
		if found && higher[i].Min > 1 && higher[i].Max >= o.Max && higher[i].Max <= f.limit {
			return higher[i].Segment, true
		}
	}
	return layout.Segment{}, false
}

// folder lets go of a whole folder: one whose content is in a later base snapshot,
// or one that nobody goes on from, if it is old.
func (w *sweep) folder(f *epochFolder, based bool) {
	newest := f.Created
	for _, level := range f.levels {
		for _, o := range level {
			newest = later(newest, o.Written)
		}
	}
	if based || w.old(newest, w.policy.Retention) {
		w.ranges = append(w.ranges, Range{Epoch: f.Epoch.Epoch, Folder: true, At: w.now})
	}
}

// sweep looks for what need not be kept, and has the cluster know of it.
func (a *Archiver) sweep(ctx context.Context, s store.Store, d *Database, now time.Time) error {
	folders, err := look(ctx, s, d.name)
	if err != nil {
		return fmt.Errorf("look for what the archive of %s need not keep: %w", d.name, err)
	}
	ranges, next := sweepable(a.policy(), folders, now)
	a.update(d, func(p *planner, here time.Time) {
		if !next.IsZero() {
			next = here.Add(next.Sub(now))
		}
		p.swept(ranges, next, here)
	})
	return nil
}

// deleteAtOnce is how many objects are deleted by one request.
const deleteAtOnce = 1000

// remove deletes what was decided on long enough ago, if it is still not needed: a
// recovery of a lost majority may have gone back to what was to go. Credentials that
// may not delete are no failure: many have such ones for backups.
func (a *Archiver) remove(ctx context.Context, s store.Store, d *Database, now time.Time) error {
	a.mu.Lock()
	decided, void, next := d.plan.removable(now)
	a.mu.Unlock()
	done := func(p *planner, here time.Time) { p.removed(append(void, decided...), here.Add(next)) }
	if len(decided) == 0 {
		a.update(d, done)
		return nil
	}
	folders, err := look(ctx, s, d.name)
	if err != nil {
		return fmt.Errorf("look for what the archive of %s need not keep: %w", d.name, err)
	}
	still, _ := sweepable(a.policy(), folders, now)
	deleted := 0
	for _, r := range decided {
		if !slices.ContainsFunc(still, func(s Range) bool { return s.covers(r) }) {
			continue
		}
		n, err := removeRange(ctx, s, d.name, r)
		deleted += n
		if errors.Is(err, store.ErrDenied) {
			a.update(d, func(p *planner, now time.Time) { p.refused(now) })
			a.cfg.Logger.Warn("the archive's credentials may not delete: what it need not keep stays, and is for a lifecycle rule or somebody else to delete",
				"database", d.name, "retry_in", retryRefused, "error", err)
			return nil
		}
		if err != nil {
			return fmt.Errorf("delete what the archive of %s need not keep: %w", d.name, err)
		}
	}
	a.update(d, done)
	if deleted > 0 {
		a.cfg.Observe(Event{Database: d.name, Kind: KindDelete, Objects: deleted, Time: time.Now()})
		a.cfg.Logger.Info("deleted what the archive need not keep", "database", d.name, "objects", deleted)
	}
	return nil
}

// removeRange deletes a range's objects, of a folder its manifest last, and
// returns how many there were.
func removeRange(ctx context.Context, s store.Store, db string, r Range) (int, error) {
	f := layout.EpochFolder(db, r.Epoch, s.Directory())
	levels, through := []layout.Level{r.Level}, r.Max
	if r.Folder {
		levels, through = layout.Levels(), ^walstream.TXID(0)
	}
	var keys []string
	for _, l := range levels {
		all, err := f.List(ctx, s, l, 0)
		if err != nil {
			return 0, err
		}
		for _, o := range all {
			if o.Max <= through {
				keys = append(keys, f.Key(o.Segment))
			}
		}
	}
	for part := range slices.Chunk(keys, deleteAtOnce) {
		if err := s.Delete(ctx, part...); err != nil {
			return 0, err
		}
	}
	if r.Folder {
		return len(keys) + 1, s.Delete(ctx, f.Manifest())
	}
	return len(keys), nil
}
