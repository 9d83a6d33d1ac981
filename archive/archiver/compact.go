package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/internal/ltxstream"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// compact merges several small archived segments into one larger segment.
//
// One of the small segments may be lost and impossible to rebuild from the transaction log. compact then merges
// the others and returns an error. A restore cannot get past the gap, so compact also requests a snapshot of
// the live database as a new starting point.
func (a *Archiver) compact(ctx context.Context, s store.Store, d *Database) error {
	var lost error
	for {
		a.mu.Lock()
		inputs := d.plan.inputs(time.Now())
		a.mu.Unlock()
		if len(inputs) == 0 {
			return lost
		}
		err := a.withRepair(ctx, s, d, func() error { return a.merge(ctx, s, d, inputs) })
		hole, isHole := errors.AsType[*restore.Hole](err)
		switch {
		case err == nil:
			return lost
		case !isHole:
			return errors.Join(lost, fmt.Errorf("compact segments of %s: %w", d.name, err))
		}
		lost, d.heal = fmt.Errorf("compact segments of %s: the archive is damaged and continues from a new snapshot: %w", d.name,
			err), true
		a.update(d, func(p *planner, now time.Time) {
			p.dropLost(hole.Segment)
			p.wantSnapshot(max(p.archived.TXID, p.snapshotPos.TXID+1), now)
		})
	}
}

// merge merges consecutive segments and uploads the result to the next level.
func (a *Archiver) merge(ctx context.Context, s store.Store, d *Database, inputs []object) (err error) {
	first, last := inputs[0], inputs[len(inputs)-1]
	f, err := a.mergeSegments(ctx, s, d, inputs)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	c := layout.Contents{Epoch: last.Epoch, Pre: first.Pre, Post: last.Post, First: first.First, Dated: first.Dated, Time: last.Time}
	o, err := a.putFile(ctx, s, d, a.termFolder(d, s), first.Level+1, streamed(f), c)
	if err != nil {
		return err
	}
	a.update(d, func(p *planner, now time.Time) { p.compacted(inputs, o, now) })
	a.cfg.Observe(Event{Database: d.name, Kind: KindCompaction, Bytes: o.size, Time: time.Now()})
	return nil
}

// damaged reports whether err is a store or decoding error for an object that is missing, corrupt or in an
// unsupported LTX version.
func damaged(err error) bool {
	return slices.ContainsFunc([]error{layout.ErrManifest, ltxfile.ErrNotLTX, ltxfile.ErrVersion, ltxfile.ErrTruncated,
		ltxfile.ErrCorrupt, store.ErrNotFound, store.ErrDamaged},
		func(target error) bool { return errors.Is(err, target) })
}

// mergeSegments merges consecutive archived segments into one file. A large file downloads them again when it is read.
func (a *Archiver) mergeSegments(ctx context.Context, s store.Store, d *Database, inputs []object) (*ltxstream.File, error) {
	folder := &restore.Folder{Folder: a.termFolder(d, s), Manifest: layout.Epoch{Epoch: a.cfg.Epoch}}
	last := inputs[len(inputs)-1]
	return ltxstream.Build(ctx, a.cfg.Dir, a.maxStaged, func(ctx context.Context, e *ltxstream.Encoder) error {
		var all []ltxstream.Input
		for _, in := range inputs {
			all = append(all, func(consume func(*ltxfile.Reader) error) error {
				step := restore.Step{Folder: folder, Object: restore.Object{Segment: in.Segment}}
				got, err := restore.ReadStep(ctx, ltxstream.Buffered{Store: s}, step, consume)
				if err == nil && (got.Sum != in.Sum || got.Post != in.Post) {
					err = &restore.Hole{Step: step, Err: fmt.Errorf("%w: %s differs from the object that was uploaded",
						restore.ErrDamaged, step.Key())}
				}
				return err
			})
		}
		return ltxstream.Merge(e, ltxfile.Header{Min: inputs[0].Min, Max: last.Max, Time: last.Time}, all)
	})
}
