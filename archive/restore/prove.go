package restore

import (
	"context"
	"fmt"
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
	size := plan.Steps[0].Folder.Manifest.PageSize
	for _, step := range plan.Steps {
		if own := step.Folder.Manifest.PageSize; own != size && own != 0 && size != 0 {
			return nil, nil, nil, fmt.Errorf("%w: page size is %d in %s, but %d in %s", ErrDamaged, size,
				plan.Steps[0].Key(), own, step.Key())
		}
		if was, ok := seen[step.Key()]; !ok || was != step.Size {
			if _, err := open(ctx, s.store, step, proveSmall); err != nil {
				return nil, nil, nil, err
			}
		}
		good[step.Key()] = step.Size
	}
	return plan, outline, good, nil
}
