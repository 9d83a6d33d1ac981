package archiver

import (
	"context"
	"errors"
	"fmt"
	"path"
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
	// unreadable is true if the manifest is missing or cannot be decrypted. Only the epoch's number is known then.
	unreadable bool
	// uncertain is true if the timeline may use the folder, but a manifest that would show how is unreadable.
	uncertain bool
	// manifestWritten is the manifest's modification time, or zero if it is missing.
	manifestWritten time.Time
	// of is the incarnation whose objects count. Those of deleted databases expire separately; see Archiver.drop.
	of layout.Incarnation
}

// list reads the names and modification times of the folder's objects into f.
func (f *epochFolder) list(ctx context.Context, s store.Store, db string) error {
	return listObjects(ctx, s, db, []*epochFolder{f})
}

// listObjects is [epochFolder.list] for several folders of a database. They share one listing, because each
// restart adds a folder, and a request costs the same for one object as for a thousand.
func listObjects(ctx context.Context, s store.Store, db string, folders []*epochFolder) error {
	if len(folders) == 0 {
		return nil
	}
	type level struct {
		folder *epochFolder
		number layout.Level
	}
	levels, manifests := map[string]level{}, map[string]*epochFolder{}
	for _, f := range folders {
		dir := layout.EpochFolder(db, f.Epoch.Epoch, s.Directory())
		for _, l := range layout.Levels() {
			levels[dir.Level(l)], f.levels[l] = level{f, l}, nil
		}
		manifests[dir.Manifest()], f.manifestWritten = f, time.Time{}
	}
	within := db
	if len(folders) == 1 {
		within = layout.EpochFolder(db, folders[0].Epoch.Epoch, s.Directory()).Prefix
	}
	for o, err := range s.List(ctx, within+"/", "", false) {
		if err != nil {
			return fmt.Errorf("list %s: %w", within, err)
		}
		if f := manifests[o.Key]; f != nil {
			f.manifestWritten = o.Modified
		}
		prefix, name := path.Split(o.Key)
		if in, ok := levels[prefix]; ok {
			f, l := in.folder, in.number
			if segment, err := layout.ParseName(l, name); err == nil && f.of.Contains(f.Epoch.Epoch, segment.Max) {
				f.levels[l] = append(f.levels[l], layout.Listed{Segment: segment, Written: o.Modified})
			}
		}
	}
	return nil
}

// empty reports whether the folder has no segment and no snapshot.
func (f *epochFolder) empty() bool { return len(f.keys(layout.Folder{}, Range{Folder: true})) == 0 }

// newest returns when the folder was created or last received an object. It is zero for an empty folder.
func (f *epochFolder) newest() time.Time {
	newest := f.Created
	if f.unreadable {
		newest = f.manifestWritten
	}
	for _, level := range f.levels {
		for _, o := range level {
			newest = later(newest, o.Written)
		}
	}
	return newest
}

// listFolders lists the archive folders in which to look for expired objects, oldest epoch first.
//
// It omits a folder whose manifest is corrupt, and all older folders, because a restore might need any of them
// once the manifest is repaired. Nothing expires there, and corrupt is the key of that manifest.
func listFolders(ctx context.Context, s store.Store, db string) (folders []*epochFolder, corrupt string, err error) {
	epochs, marks, err := restore.NewSource(s, db).Marks(ctx)
	if err != nil {
		return nil, "", err
	}
	current := marks.Newest()
	for _, epoch := range slices.Backward(epochs) {
		if !current.Spans(epoch) {
			break
		}
		key := layout.EpochFolder(db, epoch, s.Directory()).Manifest()
		f := &epochFolder{Epoch: layout.Epoch{Epoch: epoch}, of: current}
		text, err := readManifest(ctx, s, key)
		if err == nil {
			f.Epoch, err = layout.DecodeEpoch(text, db, epoch)
		}
		if errors.Is(err, store.ErrDamaged) || errors.Is(err, layout.ErrManifest) {
			corrupt = key
			break
		}
		f.unreadable = errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrSealed)
		if err != nil && !f.unreadable {
			return nil, "", fmt.Errorf("%s: %w", key, err)
		}
		folders = append(folders, f)
	}
	if err := listObjects(ctx, s, db, folders); err != nil {
		return nil, "", err
	}
	if i := slices.IndexFunc(folders, func(f *epochFolder) bool {
		return current.Shares(f.Epoch.Epoch) && f.empty()
	}); i >= 0 {
		folders, corrupt = folders[:i], ""
	}
	// Some stores list directories that have become empty.
	folders = slices.DeleteFunc(folders, func(f *epochFolder) bool { return f.unreadable && f.newest().IsZero() })
	slices.Reverse(folders)
	setChainLimits(folders)
	return folders, corrupt, nil
}

// setChainLimits sets each epoch folder's limit field to the last TXID that the current timeline uses from that
// folder. For example, if the newest epoch continues from TXID 7 of epoch 1, then epoch 1 gets 7.
//
// The newest folder gets the maximum TXID. If it has neither a parent nor data, so does the one before it, because
// restores still read that one. A folder outside the timeline keeps 0. If the timeline leads to an unreadable
// folder, that folder and all older ones are marked uncertain.
func setChainLimits(folders []*epochFolder) {
	want, limit, lost := walstream.Epoch(0), ^walstream.TXID(0), false
	head := true
	for _, f := range slices.Backward(folders) {
		onTimeline := head || f.Epoch.Epoch == want
		lost = lost || onTimeline && f.unreadable
		if f.uncertain = lost || f.unreadable; onTimeline && !lost {
			f.limit = limit
		}
		if head = head && !lost && f.Parent == 0 && f.empty(); onTimeline && !lost && !head {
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
//     retention period, and no restore from a younger folder needs it.
//   - So does a folder that cannot be read, such as one that is encrypted to a removed key, but only if a newer,
//     readable snapshot is older than the retention period too.
//   - Nothing expires in an exempt folder. While such a folder exists, newer folders keep their manifests,
//     through which a restore finds it.
func sweepable(p Policy, exempt exemptions, folders []*epochFolder, now time.Time) (ranges []Range, next time.Time) {
	retained := neededToRestore(exempt.abandoned, folders)
	w := &sweep{policy: p, now: now, keepManifestsAfter: ^walstream.Epoch(0)}
	isExempt := func(f *epochFolder) bool { return f.Epoch.Epoch < exempt.hold || retained[f.Epoch.Epoch] }
	if i := slices.IndexFunc(folders, isExempt); i >= 0 {
		w.keepManifestsAfter = folders[i].Epoch.Epoch
	}
	based, needed := false, map[walstream.Epoch]bool{}
	for _, f := range slices.Backward(folders) {
		switch {
		case f.Epoch.Epoch < exempt.hold, f.uncertain && !based:
		case f.limit == 0 && (needed[f.Epoch.Epoch] || !w.old(f.newest(), p.Retention)):
			snapshots := f.levels[layout.LevelSnapshot]
			needed[f.Parent] = needed[f.Parent] || len(snapshots) == 0 || !w.old(snapshots[0].Written, p.Retention)
		case f.limit == 0 || based:
			w.folder(f)
		default:
			based = w.base(f)
			w.merged(f)
		}
	}
	return slices.DeleteFunc(w.ranges, func(r Range) bool { return retained[r.Epoch] }), w.next
}

// exemptions selects the folders of a database that do not expire.
type exemptions struct {
	hold      walstream.Epoch   // see [Config.Hold]
	abandoned []walstream.Epoch // see [Config.Unaccepted]
}

// sweep holds the state of one search for expired objects.
type sweep struct {
	policy Policy
	now    time.Time
	ranges []Range
	next   time.Time

	keepManifestsAfter walstream.Epoch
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

// folder marks all of f as expired.
func (w *sweep) folder(f *epochFolder) {
	if f.Epoch.Epoch <= w.keepManifestsAfter {
		w.ranges = append(w.ranges, Range{Epoch: f.Epoch.Epoch, Folder: true, At: w.now})
		return
	}
	for l, all := range f.levels {
		if len(all) > 0 {
			w.upTo(f, layout.Level(l), all[len(all)-1].Max)
		}
	}
}
