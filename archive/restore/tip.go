package restore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// maxUnobserved limits how long a cached archive listing is trusted between polls. During a long pause, new
// segments can be written, compacted and deleted unnoticed.
//
// The limit applies only if the cache has no uncompacted segment. Otherwise a poll just checks that a cached
// segment still exists. Segments are deleted oldest first, so that check proves that no newer one is gone.
const maxUnobserved = 2 * time.Minute

// tip caches the end of a database's archive, so that a poll normally lists only the newest objects instead of
// the whole archive.
type tip struct {
	// folder describes the archive folder of the newest epoch. To save memory, its object list is trimmed to
	// the most recent uncompacted segments.
	folder Folder
	// The snapshot field is the latest full copy of the database in the newest epoch's folder. It is zero if
	// that folder has none.
	snapshot Object
	// last is the segment or snapshot that holds the newest archived transaction. It may belong to an earlier
	// epoch than the newest one.
	last   Step
	head   Head      // the database's state after the newest archived transaction
	polled time.Time // time of the last poll, without a monotonic reading, so that time spent in system suspend counts too
}

// The Head method returns the newest state of the database in the archive. The error wraps [ErrNoDatabase] or
// [ErrMissing] if nothing is archived.
//
// It contacts the store on every call, so it also notices if the archive has vanished. If nothing has changed,
// that normally takes three small requests.
func (t *Trail) Head(ctx context.Context) (Head, error) { return t.head(ctx, false) }

// Trail.head polls the archive and returns the database's newest archived state. If mayProbe is set, new
// segments may be found by guessing their file names instead of listing their directory. That is faster on an
// SFTP server; see [Trail.Poll].
func (t *Trail) head(ctx context.Context, mayProbe bool) (Head, error) {
	valid, err := t.refreshTip(ctx, mayProbe)
	if err == nil && !valid {
		t.tip, err = t.source.loadTip(ctx)
	}
	if err != nil {
		return Head{}, fmt.Errorf("poll archive: %w", err)
	}
	t.tip.polled = time.Now().Round(0)
	return t.tip.head, nil
}

// loadTip finds the end of the archive by listing the newest epoch's folder. If that folder has no segment or
// snapshot yet, loadTip continues with the preceding epochs until it finds one.
func (s *Source) loadTip(ctx context.Context) (*tip, error) {
	chain, err := s.chain(ctx, 0)
	if err != nil {
		return nil, err
	}
	for chain.newest(math.MaxUint64) == 0 {
		if chain.last().Manifest.Parent == 0 {
			return nil, chain.tooEarly(0)
		}
		if chain, err = s.extend(ctx, chain); err != nil {
			return nil, err
		}
	}
	t := &tip{folder: *chain[0]}
	t.folder.Objects = nil
	for _, o := range chain[0].Objects {
		if o.Level == layout.LevelRaw {
			t.folder.Objects = append(t.folder.Objects, o)
		}
		if o.Min == 1 && o.Max >= t.snapshot.Max {
			t.snapshot = o
		}
	}
	t.folder.Objects = lastRawSteps(t.folder.Objects)
	for _, step := range chain.stepsUntil(math.MaxUint64) {
		if step.Max > t.last.Max {
			t.last = step
		}
	}
	// t.last points to a Folder struct, whose list of archive objects can be large. Point it to a copy without
	// that list, so that the list can be garbage collected.
	folder := *t.last.Folder
	folder.Objects, t.last.Folder = nil, &folder
	if t.head, err = s.readHead(ctx, t, t.last); err != nil {
		return nil, err
	}
	if folder.Litestream() && t.snapshot.Max != 0 {
		snapshot, err := s.fingerprint(ctx, Step{&folder, t.snapshot})
		if err != nil {
			return nil, err
		}
		t.head.Fingerprints = append(t.head.Fingerprints, snapshot)
	}
	return t, nil
}

// lastRawSteps trims a list of uncompacted segments for caching. It returns a copy of the newest ones, at most
// maxRawSteps of them.
func lastRawSteps(objects []Object) []Object {
	return slices.Clone(objects[max(0, len(objects)-maxRawSteps):])
}

// readHead returns a [Head] for the state at the end of the given segment or snapshot. The checksum and commit
// time come from the object's metadata, and are zero if the metadata was lost.
//
// A Litestream backup records no database checksums. For such a backup, the Head holds fingerprints of the
// backup's files instead.
func (s *Source) readHead(ctx context.Context, t *tip, last Step) (Head, error) {
	h := Head{Manifest: t.folder.Manifest, Incarnation: t.folder.scope.Incarnation,
		Position: walstream.Position{Epoch: last.Folder.Manifest.Epoch, TXID: last.Max}}
	if last.Folder.Litestream() {
		f, err := s.fingerprint(ctx, last)
		h.Fingerprints = []Fingerprint{f}
		if len(t.head.Fingerprints) > 1 {
			h.Fingerprints = append(h.Fingerprints, t.head.Fingerprints[1])
		}
		return h, err
	}
	o, err := s.store.Stat(ctx, last.Key())
	if err != nil {
		return Head{}, objectError(last, err)
	}
	if layout.Lost(o.Meta) {
		return h, nil
	}
	c, err := layout.ParseContents(o.Meta)
	if err != nil {
		return Head{}, objectError(last, err)
	}
	h.Position.Epoch, h.Position.Checksum, h.Time = c.Epoch, c.Post, c.Time
	return h, nil
}

// refreshTip updates the cached listing of the archive with the segments uploaded since the last poll. It
// returns false if a full listing is needed instead, for example after a failover.
//
// If mayProbe is true, the store may use a faster search that can miss recent segments.
func (t *Trail) refreshTip(ctx context.Context, mayProbe bool) (valid bool, err error) {
	tip := t.tip
	if tip == nil || len(tip.folder.Objects) == 0 && time.Since(tip.polled) > maxUnobserved {
		return false, nil
	}
	listed, after := tip.folder, ""
	listed.Objects, listed.Strays = nil, nil
	prefix, known := listed.Level(layout.LevelRaw), tip.folder.Objects
	if len(known) > 0 {
		// Start just before the key of the newest cached segment, so that the listing shows whether that
		// segment still exists.
		after = prefix + known[len(known)-1].Min.String()
		if mayProbe {
			ctx = t.probe.Allow(ctx, tip.probeRequest())
		}
	}
	if err := t.source.list(ctx, &listed, prefix, strings.TrimPrefix(prefix, listed.Prefix+"/"), after); err != nil {
		return false, err
	}
	added := listed.Objects
	if len(known) > 0 {
		i := slices.Index(added, known[len(known)-1])
		if i < 0 {
			return false, nil
		}
		added = added[i+1:]
	}
	last := tip.last
	if n := len(added); n > 0 && added[n-1].Max > last.Max {
		last = Step{&tip.folder, added[n-1]}
	}
	if newer, err := t.source.hasNewSnapshotOrEpoch(ctx, tip, last.Max); err != nil || newer {
		return false, err
	}
	head, err := t.source.readHead(ctx, tip, last)
	if errors.Is(err, ErrMissing) || errors.Is(err, ErrDamaged) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// If the archive's last object has the same key as in the previous poll but other content, the archive was
	// replaced.
	if last == tip.last && (head.Position != tip.head.Position || !slices.Equal(head.Fingerprints, tip.head.Fingerprints)) {
		return false, nil
	}
	tip.folder.Objects, tip.last, tip.head = lastRawSteps(append(known, added...)), last, head
	return true, nil
}

// hasNewSnapshotOrEpoch reports whether the archive has gained an epoch, a mark, or a snapshot beyond the given TXID. A
// new snapshot at or before that TXID does not count, but is saved in the cache t.
//
// In a Litestream replica, every new snapshot yields true, because it may start a different history.
//
// A single listing suffices, because the keys of snapshots and newer epochs sort after the current epoch's
// segments.
func (s *Source) hasNewSnapshotOrEpoch(ctx context.Context, t *tip, end walstream.TXID) (bool, error) {
	prefix, snapshots := s.database+"/", t.folder.Level(layout.LevelSnapshot)
	if t.folder.Litestream() {
		prefix = snapshots
	}
	after := t.folder.Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: t.snapshot.Max})
	for o, err := range s.store.List(ctx, prefix, after, false) {
		if err != nil {
			return false, fmt.Errorf("list snapshots and epochs: %w", err)
		}
		if name, ok := strings.CutPrefix(o.Key, snapshots); ok {
			segment, err := layout.ParseName(layout.LevelSnapshot, name)
			if err != nil {
				continue
			}
			if segment.Max > end || t.folder.Litestream() {
				return true, nil
			}
			t.snapshot = Object{segment, o.Size}
			continue
		}
		if m, ok := layout.ParseMark(o.Key); ok && m.Seq > t.folder.scope.mark.Seq {
			return true, nil
		}
		folder, name, _ := strings.Cut(strings.TrimPrefix(o.Key, prefix), "/")
		epoch, err := walstream.ParseEpoch(folder)
		skipped := epoch <= t.folder.newestEpoch && o.Key == layout.EpochFolder(s.database, epoch, false).Manifest()
		if name != "" && err == nil && epoch > t.folder.Manifest.Epoch && !skipped {
			return true, nil
		}
	}
	return false, nil
}
