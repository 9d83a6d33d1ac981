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

// epochFolder is the listing of one folder of a database.
type epochFolder struct {
	layout.Epoch
	levels [layout.LevelSnapshot + 1][]layout.Listed // the objects of each level, in order
	// limit is the highest TXID that a restore of the current history may read from this folder. It is 0 if
	// that history does not include the folder, which is then neither the newest folder nor one of its
	// ancestors.
	limit walstream.TXID
}

// listFolders lists the objects in each folder of a database, in epoch order. It skips folders whose manifest
// is missing or cannot be decrypted.
func listFolders(ctx context.Context, s store.Store, db string) ([]*epochFolder, error) {
	epochs, err := restore.NewSource(s, db).Epochs(ctx)
	if err != nil {
		return nil, err
	}
	var folders []*epochFolder
	for _, epoch := range epochs {
		termDir := layout.EpochFolder(db, epoch, s.Directory())
		text, err := readManifest(ctx, s, termDir.Manifest())
		// Skip a folder whose manifest is missing or cannot be decrypted.
		if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrSealed) {
			continue
		}
		if err != nil {
			return nil, err
		}
		f := &epochFolder{}
		if f.Epoch, err = layout.DecodeEpoch(text, db, epoch); err != nil {
			return nil, fmt.Errorf("%s: %w", termDir.Manifest(), err)
		}
		for _, l := range layout.Levels() {
			if f.levels[l], err = termDir.List(ctx, s, l, 0); err != nil {
				return nil, err
			}
		}
		folders = append(folders, f)
	}
	setChainLimits(folders)
	return folders, nil
}

// setChainLimits sets how far a restore may read each folder. The newest folder has no limit. Each of its
// ancestors is usable up to the earliest point at which a descendant branches off. Other folders keep the
// limit 0.
func setChainLimits(folders []*epochFolder) {
	want, limit := walstream.Epoch(0), ^walstream.TXID(0)
	for i, f := range slices.Backward(folders) {
		if i == len(folders)-1 || f.Epoch.Epoch == want {
			f.limit = limit
			want, limit = f.Parent, min(limit, f.Branch)
		}
	}
}

// sweepable returns the expired objects of a database and the time when more will expire. That time is zero
// if nothing will expire until objects are added.
//
// The newest snapshot that is older than the retention period is kept, and everything before it expires. A
// segment that was merged into a higher level expires once it is older than its level's Policy.Detail
// duration. A folder that is neither the newest nor one of its ancestors expires once everything in it is
// older than the retention period.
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

// sweep holds the state of one search for expired objects.
type sweep struct {
	policy Policy
	now    time.Time
	ranges []Range
	next   time.Time
}

// old reports whether t is at least the given duration in the past. If not, it brings the next search
// (w.next) forward to the moment when t reaches that age, unless the search is due earlier.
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

// base reports whether f contains a usable snapshot older than the retention period. If so, it expires the
// objects of f that the newest such snapshot supersedes.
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

// upTo marks as expired the objects of level l that end at or before the given TXID, if there are any.
func (w *sweep) upTo(f *epochFolder, l layout.Level, through walstream.TXID) {
	if all := f.levels[l]; len(all) > 0 && all[0].Max <= through {
		w.ranges = append(w.ranges, Range{Epoch: f.Epoch.Epoch, Level: l, Max: through, At: w.now})
	}
}

// merged marks segments as expired if they were merged into a higher level and are older than their level's
// Policy.Detail duration. The expired range always ends where a higher-level segment ends, so that a
// restore can continue from that segment with the remaining ones.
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

// covering returns a higher-level segment that contains all transactions of o and that restores may use (it
// ends at or before f.limit). It searches the levels above l, lowest first, and ignores snapshots.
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
		// An object that starts at TXID 1 is a copy of the entire database, like a snapshot, so it does not count
		// as a merged segment.
		if found && higher[i].Min > 1 && higher[i].Max >= o.Max && higher[i].Max <= f.limit {
			return higher[i].Segment, true
		}
	}
	return layout.Segment{}, false
}

// folder marks the entire folder f as expired once its newest object is older than the retention period. If
// based is true, f expires immediately. The caller sets based if a later folder has a snapshot older than the
// retention period, which makes f unnecessary.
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

// sweep finds expired objects and records them in the planner, so that the next report announces their
// deletion.
func (a *Archiver) sweep(ctx context.Context, s store.Store, d *Database, now time.Time) error {
	folders, err := listFolders(ctx, s, d.name)
	if err != nil {
		return fmt.Errorf("find expired objects in the archive of %s: %w", d.name, err)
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

// deleteBatchSize is the maximum number of objects per delete request.
const deleteBatchSize = 1000

// remove deletes the expired objects whose grace period has passed. It first checks that they are still
// expired, because after a recovery from quorum loss a new folder may depend on them. If the store denies a
// deletion, remove logs a warning and returns nil, since backup credentials often lack that permission.
func (a *Archiver) remove(ctx context.Context, s store.Store, d *Database, now time.Time) error {
	a.mu.Lock()
	decided, void, next := d.plan.removable(now)
	a.mu.Unlock()
	done := func(p *planner, here time.Time) { p.removed(append(void, decided...), here.Add(next)) }
	if len(decided) == 0 {
		a.update(d, done)
		return nil
	}
	folders, err := listFolders(ctx, s, d.name)
	if err != nil {
		return fmt.Errorf("find expired objects in the archive of %s: %w", d.name, err)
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
			a.update(d, func(p *planner, now time.Time) { p.deleteDenied(now) })
			a.cfg.Logger.Warn("the archive credentials do not permit deletion; "+
				"remove expired objects with a lifecycle rule or another tool",
				"database", d.name, "retry_in", retryDenied, "error", err)
			return nil
		}
		if err != nil {
			return fmt.Errorf("delete expired objects from the archive of %s: %w", d.name, err)
		}
	}
	a.update(d, done)
	if deleted > 0 {
		a.cfg.Observe(Event{Database: d.name, Kind: KindDelete, Objects: deleted, Time: time.Now()})
		a.cfg.Logger.Info("deleted expired archive objects", "database", d.name, "objects", deleted)
	}
	return nil
}

// removeRange deletes the objects of a range and returns their number. It deletes a folder's manifest last.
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
	for part := range slices.Chunk(keys, deleteBatchSize) {
		if err := s.Delete(ctx, part...); err != nil {
			return 0, err
		}
	}
	if r.Folder {
		return len(keys) + 1, s.Delete(ctx, f.Manifest())
	}
	return len(keys), nil
}
