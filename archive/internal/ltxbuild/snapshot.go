package ltxbuild

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Snapshot builds a snapshot of a database at the given position, by merging an archived snapshot with the
// segments after it. Temporary files go in dir. Errors from [restore.Source.Plan] and [restore.ReadStep] are
// passed on. The error wraps [restore.ErrDamaged] if the result does not have the position's checksum.
func Snapshot(ctx context.Context, dir string, s store.Store, db string,
	goal walstream.Position) (_ *ltxfile.File, _ layout.Contents, err error) {
	plan, err := restore.NewSource(s, db).Plan(ctx, restore.Target{TXID: goal.TXID})
	if err != nil {
		return nil, layout.Contents{}, err
	}
	c := ltxfile.NewCollector(dir)
	defer func() { err = errors.Join(err, c.Close()) }()
	var last layout.Contents
	for _, step := range plan.Steps[1:] {
		if last, err = restore.ReadStep(ctx, s, step, c.AddFile); err != nil {
			return nil, layout.Contents{}, err
		}
	}
	var f *ltxfile.File
	first, err := restore.ReadStep(ctx, s, plan.Steps[0], func(r *ltxfile.Reader) (err error) {
		h := ltxfile.Header{Min: 1, Max: goal.TXID, Time: last.Time}
		if len(plan.Steps) == 1 {
			h.Time = r.Header().Time
		}
		f, err = c.Build(ctx, h, r)
		return err
	})
	if len(plan.Steps) == 1 {
		last = first
	}
	if err == nil && f.Pages != goal.Checksum {
		err = fmt.Errorf("%w: the content at %s has checksum %s", restore.ErrDamaged, goal, f.Pages)
	}
	if err != nil {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
		return nil, layout.Contents{}, err
	}
	if !last.Recorded() {
		last.Epoch = goal.Epoch
	}
	last.Pre, last.Post = 0, goal.Checksum
	return f, last, nil
}
