package archiver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	// The limit field is the highest TXID that the database's current timeline may use from this epoch's
	// archive folder. Beyond that TXID, the timeline continues in a later epoch's folder. The limit is 0 if the
	// whole folder is off that timeline.
	limit walstream.TXID
}

// listFolders lists the archive folders in which to look for expired objects, oldest epoch first. Nothing
// expires in a folder that is omitted.
//
// A folder is omitted if its manifest is missing, cannot be decrypted or is corrupt. A corrupt manifest also
// causes a warning and the omission of all older folders, because a restore might need any of them.
func listFolders(ctx context.Context, s store.Store, db string, log *slog.Logger) ([]*epochFolder, error) {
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
		f := &epochFolder{}
		if err == nil {
			f.Epoch, err = layout.DecodeEpoch(text, db, epoch)
		}
		if errors.Is(err, store.ErrDamaged) || errors.Is(err, layout.ErrManifest) {
			log.Warn("an archive manifest is corrupt; objects of its epoch and earlier epochs will not expire",
				"database", db, "manifest", termDir.Manifest(), "error", err)
			folders = nil
			continue
		}
		if err != nil {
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

// setChainLimits sets each epoch folder's limit field to the last TXID that the current timeline uses from that
// folder. For example, if the newest epoch continues from TXID 7 of epoch 1, then epoch 1 gets 7.
//
// The newest folder gets the maximum TXID. A folder outside the timeline keeps 0.
func setChainLimits(folders []*epochFolder) {
	want, limit := walstream.Epoch(0), ^walstream.TXID(0)
	for i, f := range slices.Backward(folders) {
		if i == len(folders)-1 || f.Epoch.Epoch == want {
			f.limit = limit
			want, limit = f.Parent, min(limit, f.Branch)
		}
	}
}

// sweepable returns the archive objects of a database that have expired, and the time when more will expire.
// That time is zero if no further expiry is in sight.
//
// The rules are:
//   - Of the snapshots older than the retention period, the newest is kept. The segments and snapshots that
//     precede it expire.
//   - A segment that was merged into a larger one expires sooner; see Policy.Detail.
//   - A folder that is not on the database's current timeline expires once all its objects are older than the
//     retention period.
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

// sweep.old reports whether an object written at time t has reached the age limit. For a younger object, it
// lowers w.next to the object's expiry time, so that another search for expired objects can be scheduled.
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

// The base method finds the newest snapshot in folder f that is older than the retention period, and marks the
// objects before it as expired. It reports whether it found one.
//
// Snapshots that are not on the current timeline are ignored.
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

// The upTo method marks some objects in archive folder f as expired. It selects the objects of compaction level
// l that end at or before the given TXID.
func (w *sweep) upTo(f *epochFolder, l layout.Level, through walstream.TXID) {
	if all := f.levels[l]; len(all) > 0 && all[0].Max <= through {
		w.ranges = append(w.ranges, Range{Epoch: f.Epoch.Epoch, Level: l, Max: through, At: w.now})
	}
}

// Compaction copies a group of small segments into one large segment. This method marks such a group in folder
// f as expired once all its segments have reached the age set by Policy.Detail.
//
// Groups expire whole, so the remaining small segments start where a large segment ends. A restore can
// therefore apply the large segment and continue with the small ones.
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

// The covering method finds a merged segment that contains all transactions of the given segment. It searches
// the compaction levels above the given level, lowest first. It ignores snapshots. It also ignores segments
// that extend past f.limit, because their last transactions are on an abandoned timeline.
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
		// The search is for a segment that compaction produced by merging o with others. Skip an object that
		// starts at TXID 1, because such an object is a snapshot of the whole database.
		if found && higher[i].Min > 1 && higher[i].Max >= o.Max && higher[i].Max <= f.limit {
			return higher[i].Segment, true
		}
	}
	return layout.Segment{}, false
}

// This method marks all of archive folder f as expired if everything in it is older than the retention period.
//
// If the boolean argument is true, f expires regardless of its age. Pass true if newer folders alone cover the
// whole retention period.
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

// sweep finds the expired objects in the archive of d and queues them for deletion. They are deleted later,
// once the queue has been saved in the Raft state.
func (a *Archiver) sweep(ctx context.Context, s store.Store, d *Database, now time.Time) error {
	folders, err := listFolders(ctx, s, d.name, a.cfg.Logger)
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
// unneeded. A recovery from quorum loss can take the database back to an older position, which makes old
// objects necessary again.
//
// If the store denies a deletion, remove logs a warning and returns nil, because backup credentials often lack
// that permission.
func (a *Archiver) remove(ctx context.Context, s store.Store, d *Database, now time.Time) error {
	a.mu.Lock()
	decided, void, next := d.plan.removable(now)
	a.mu.Unlock()
	done := func(p *planner, here time.Time) { p.removed(append(void, decided...), here.Add(next)) }
	if len(decided) == 0 {
		a.update(d, done)
		return nil
	}
	folders, err := listFolders(ctx, s, d.name, a.cfg.Logger)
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
