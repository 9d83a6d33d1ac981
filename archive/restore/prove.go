package restore

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/archive/ltxfile"
)

// proveSmall is the size in bytes up to which Prove fetches an entire object, which takes a single request.
const proveSmall = 64 << 10

// Prove is a quick check that the newest state is restorable. It plans a restore and checks that each planned
// object exists and has the listed size, a valid header and trailer, and the same page size as the others.
//
// Besides the plan, Prove returns two values that make the next call cheaper. Pass them back in, or pass nil
// the first time:
//   - An [Outline] of the parts of the archive that the plan uses. The next call can skip older objects when it
//     lists the archive.
//   - A map with the size of each object that passed the check, by key. The next call does not open these
//     objects unless their size has changed.
//
// Errors are those of [Source.Plan], or wrap [ErrDamaged], [ErrMissing] or [ErrReadFailed].
func (s *Source) Prove(ctx context.Context, before *Outline,
	seen map[string]int64) (*Plan, *Outline, map[string]int64, error) {
	plan, outline, err := s.PlanNewest(ctx, before)
	if err != nil {
		return nil, nil, nil, err
	}
	good := make(map[string]int64, len(plan.Steps))
	var base ltxfile.Header
	for i, step := range plan.Steps {
		good[step.Key()] = step.Size
		if was, ok := seen[step.Key()]; ok && was == step.Size {
			continue
		}
		o, err := open(ctx, s.store, step, proveSmall)
		if err != nil {
			return nil, nil, nil, err
		}
		if i == 0 {
			base = o.header
		} else if base.PageSize == 0 {
			if base, err = readHeader(ctx, s.store, plan.Steps[0]); err != nil {
				return nil, nil, nil, err
			}
		}
		if err := samePageSize(plan.Steps[0], base.PageSize, step, o.header.PageSize); err != nil {
			return nil, nil, nil, err
		}
	}
	return plan, outline, good, nil
}

// samePageSize checks that segment b has the page size of the object a on which it builds. The error is no [Hole],
// because rebuilding either object would not help.
func samePageSize(a Step, before uint32, b Step, after uint32) error {
	if before == after {
		return nil
	}
	return fmt.Errorf("%w: page size is %d in %s, but %d in %s", ErrDamaged, before, a.Key(), after, b.Key())
}
