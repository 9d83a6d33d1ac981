package archiver

import (
	"cmp"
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

// findEnd finds the newest archived position that is also in this node's transaction log, and makes uploads
// continue from there. If there is none, archiving starts with a snapshot. It also does if the archive is
// [Report.Unreadable]. The position then only becomes the folder's parent, through which restores reach earlier points.
//
// The archive may extend past that position, with commits that the cluster discarded after losing its quorum.
func (a *Archiver) findEnd(ctx context.Context, s store.Store, d *Database) error {
	index, err := restore.NewSource(s, d.name).Index(ctx)
	if err != nil {
		return err
	}
	if err := a.loadAbandoned(ctx, s, d, index); err != nil {
		return err
	}
	epochs, marks, lastReport := index.Epochs, index.Marks, a.cfg.Node.Report(d.name)
	for _, epoch := range slices.Backward(epochs) {
		if !marks.Newest().Spans(epoch) {
			break
		}
		if epoch > a.cfg.Epoch {
			a.cfg.Logger.Warn("the archive contains an epoch later than this node's", "database", d.name, "epoch", epoch)
			continue
		}
		if slices.Contains(epochs, lastReport.Epoch) && a.interposed(d, epoch, lastReport) {
			continue
		}
		if epoch == a.cfg.Epoch {
			if err := a.resume(ctx, s, d); damaged(err) {
				// Without a valid manifest file, this epoch's archive folder is unusable, so try the older
				// epochs. A later upload writes the manifest again.
				continue
			} else if err != nil {
				return fmt.Errorf("find the last archived position of %s: %w", d.name, err)
			}
		}
		e, err := a.findEndInFolder(ctx, s, d, epoch, lastReport)
		if err != nil {
			return err
		}
		if !e.pos.IsZero() && (epoch == a.cfg.Epoch || d.folder.setParent(e)) {
			var waiting []object
			if epoch == a.cfg.Epoch {
				if waiting, err = a.unmerged(ctx, s, d); err != nil {
					return err
				}
			}
			a.update(d, func(p *planner, now time.Time) {
				recovered := lastReport.TXID == 0 // as after a disaster recovery; otherwise both jobs are already scheduled
				if recovered {
					p.queueLost = true
					p.sweepBy(later(p.firstCheck, now))
				}
				if p.report().Unreadable && epoch != a.cfg.Epoch {
					return
				}
				p.found(epoch, e.pos, e.at)
				p.resume(waiting, now)
				if recovered {
					p.proveBy(later(p.firstCheck, now))
				}
			})
			return nil
		}
	}
	return nil
}

// interposed reports whether an epoch is that of another cluster, which had the archive between this cluster's last
// report and this term. Its folder may share a position with the log, but need not lead back to earlier restore points.
func (a *Archiver) interposed(d *Database, epoch walstream.Epoch, last Report) bool {
	return last.TXID != 0 && epoch > last.Epoch && !layout.SameSeries(epoch, last.Epoch) && !layout.SameSeries(epoch, a.cfg.Epoch) &&
		a.logConfirms(d, last.TXID, last.Checksum)
}

// resume loads the manifest of the current epoch's archive folder, so that uploads can continue in a folder
// that already exists. The error wraps [ErrForeign] if another node or cluster wrote the manifest.
//
// The folder can exist because the database was unregistered and registered again in this epoch. It can also
// exist because an upload succeeded but its response was lost.
func (a *Archiver) resume(ctx context.Context, s store.Store, d *Database) error {
	key := a.termFolder(d, s).Manifest()
	text, err := readManifest(ctx, s, key)
	if err != nil {
		return err
	}
	m, err := layout.DecodeEpoch(text, d.name, a.cfg.Epoch)
	if err != nil {
		return err
	}
	if m.Node != a.cfg.Self || m.Cluster != a.cfg.Cluster {
		return fmt.Errorf("%w: %s was written by node %s of cluster %s", ErrForeign, key, m.Node, m.Cluster)
	}
	d.folder.resume(m, text)
	return nil
}

// unmerged returns the segments in the current epoch's archive folder that still await compaction. It skips
// segments whose metadata is missing or damaged.
func (a *Archiver) unmerged(ctx context.Context, s store.Store, d *Database) (all []object, err error) {
	f, top, merged := a.termFolder(d, s), layout.Level(len(a.policy().Compaction)), walstream.TXID(0)
	for l := top; l >= layout.LevelRaw; l-- {
		segments, err := f.List(ctx, s, l, merged)
		if err != nil {
			return nil, err
		}
		for _, o := range segments {
			merged = o.Max
			if l == top {
				continue
			}
			described, err := s.Stat(ctx, f.Key(o.Segment))
			var c layout.Contents
			if err == nil {
				c, err = layout.ParseContents(described.Meta)
			}
			// A missing or damaged segment cannot be compacted, so skip it. Repairs are left to the periodic
			// check of the archive.
			if damaged(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			all = append(all, object{Segment: o.Segment, Contents: c, size: described.Size})
		}
	}
	return all, nil
}

// findEndInFolder returns the newest position in one epoch's archive folder that is also in this node's
// transaction log. The position is zero if there is none.
//
// lastReport is the archiving progress saved in the Raft state. It can spare listing the whole folder.
func (a *Archiver) findEndInFolder(ctx context.Context, s store.Store, d *Database, epoch walstream.Epoch,
	lastReport Report) (archiveEnd, error) {
	f := layout.EpochFolder(d.name, epoch, s.Directory())
	levels, after := layout.Levels(), walstream.TXID(0)
	known := lastReport.Epoch == epoch && lastReport.TXID != 0 && a.logConfirms(d, lastReport.TXID, lastReport.Checksum)
	if known {
		levels, after = []layout.Level{layout.LevelRaw}, lastReport.TXID
	}
	var segments []layout.Segment
	for _, l := range levels {
		found, err := f.List(ctx, s, l, after)
		if err != nil {
			return archiveEnd{}, err
		}
		for _, o := range found {
			segments = append(segments, o.Segment)
		}
	}
	slices.SortFunc(segments, func(x, y layout.Segment) int {
		return cmp.Or(cmp.Compare(x.Max, y.Max), cmp.Compare(x.Level, y.Level))
	})
	e, err := a.newestConfirmed(ctx, s, d, f, slices.Clone(segments))
	if n := len(segments); err == nil && n > 0 && epoch < a.cfg.Epoch {
		a.reportAbandoned(d, epoch, segments[n-1].Max, e.pos.TXID)
	}
	if err != nil || !e.pos.IsZero() {
		e.epoch = epoch
		return e, err
	}
	if known || lastReport.Epoch == epoch && a.precedesLog(d, lastReport) {
		pos := walstream.Position{Epoch: epoch, TXID: lastReport.TXID, Checksum: lastReport.Checksum}
		return archiveEnd{epoch: epoch, pos: pos, at: lastReport.Time}, nil
	}
	// This epoch's archive folder has no segment that matches this node's log, so any segments in it are
	// presumably from another timeline. Fail if they reach this node's last TXID, because a restore would then
	// use them instead of this node's commits.
	if n := len(segments); epoch == a.cfg.Epoch && n > 0 && segments[n-1].Max >= a.cfg.Log.Last(d.name).TXID {
		return archiveEnd{}, fmt.Errorf("find the last archived position of %s: %w: "+
			"%s holds another timeline up to transaction %d", d.name,
			ErrForeign, f.Prefix, segments[n-1].Max)
	}
	return archiveEnd{}, nil
}

// newestConfirmed returns the end of the newest archived segment whose database checksum matches this node's
// transaction log. It returns the zero value if it finds none.
//
// The segments must be sorted by their last TXID. The binary search assumes this order: segments that are older
// than the log, matching segments, and segments of another timeline.
func (a *Archiver) newestConfirmed(ctx context.Context, s store.Store, d *Database, f layout.Folder,
	segments []layout.Segment) (archiveEnd, error) {
	var best archiveEnd
	low, high := 0, len(segments)
	for try := high - 1; low < high; try = (low + high) / 2 {
		o, err := s.Stat(ctx, f.Key(segments[try]))
		if err != nil {
			if errors.Is(err, store.ErrNotFound) { // the segment was deleted after it was listed
				segments = slices.Delete(segments, try, try+1)
				high = min(high-1, len(segments))
				continue
			}
			return archiveEnd{}, err
		}
		// Some copy tools drop an object's metadata, which holds the database checksum. Such a segment cannot
		// be compared with this node's log, so treat it as a mismatch.
		if layout.Lost(o.Meta) {
			high = try
			continue
		}
		c, err := layout.ParseContents(o.Meta)
		if err != nil {
			return archiveEnd{}, fmt.Errorf("%s: %w", o.Key, err)
		}
		txid := segments[try].Max
		if a.logConfirms(d, txid, c.Post) {
			best = archiveEnd{pos: walstream.Position{Epoch: c.Epoch, TXID: txid, Checksum: c.Post}, at: c.Time}
			low = try + 1
		} else if _, reached := a.cfg.Log.At(d.name, txid); !reached {
			low = try + 1
		} else {
			high = try
		}
	}
	return best, nil
}

// precedesLog reports whether an earlier primary's report is older than this node's log, but on its timeline, because only
// a recovery or a reset discards archived commits. The snapshot that follows the gap then still has a parent, without
// which restores could not reach any earlier point.
func (a *Archiver) precedesLog(d *Database, r Report) bool {
	_, reached := a.cfg.Log.At(d.name, r.TXID)
	return !reached && r.TXID != 0 && r.TXID < a.cfg.Log.Last(d.name).TXID &&
		r.Epoch < a.cfg.Epoch && layout.SameSeries(r.Epoch, a.cfg.Epoch) && !layout.MayBeReset(r.Epoch, a.cfg.Epoch)
}

// logConfirms reports whether this node's log has transaction txid with the database checksum sum.
func (a *Archiver) logConfirms(d *Database, txid walstream.TXID, sum walstream.Checksum) bool {
	pos, ok := a.cfg.Log.At(d.name, txid)
	return ok && pos.TXID == txid && pos.Checksum == sum
}

// reportAbandoned reports an earlier epoch that has commits that this cluster lacks, which no failover causes. The epoch
// ends with the transaction last, and matches the log up to confirmed.
func (a *Archiver) reportAbandoned(d *Database, epoch walstream.Epoch, last, confirmed walstream.TXID) {
	start := a.cfg.Start(d.name)
	// A disk image accepts commits before it moves beyond the archive's epoch, so it may have used the same TXIDs.
	_, logged := a.cfg.Log.At(d.name, last)
	diverged := logged && confirmed < last && layout.MayBeReset(epoch, a.cfg.Epoch)
	// If the image lacks the database, an application may create another one of that name, which has no start in this term.
	recreated := start.IsZero() && confirmed < last && layout.MayBeReset(epoch, a.cfg.Epoch)
	if !recreated && (start.IsZero() || last <= start.TXID && !diverged) {
		return
	}
	a.cfg.Logger.Warn("the archive has commits that this cluster lacks, as after a reset to a disk image or lsnode recover; "+
		"a plain restore no longer returns them; see lsnode archive list", "database", d.name, "archived_epoch", epoch,
		"archived_txid", last, "position", start)
	if a.cfg.OnAbandoned != nil && layout.SameSeries(epoch, a.cfg.Epoch) {
		a.cfg.OnAbandoned(d.name, epoch)
		a.reviewAbandoned(d)
	}
}
