package restore

import (
	"context"
	"fmt"
)

// proveSmall is the size in bytes up to which Prove fetches an entire object, which takes a single request.
const proveSmall = 64 << 10

// Prove plans a restore to the newest state and checks that each object of the plan exists, has the listed
// size and a valid header and trailer, and has the same page size as the others. seen maps the keys of
// objects that passed earlier to their sizes, and these are not opened again. Prove returns such a map for
// the next call. before is as in [Source.PlanNewest]. Errors are those of [Source.Plan], or wrap
// [ErrDamaged].
func (s *Source) Prove(ctx context.Context, before *Outline,
	seen map[string]int64) (*Plan, *Outline, map[string]int64, error) {
	plan, outline, err := s.PlanNewest(ctx, before)
	if err != nil {
		return nil, nil, nil, err
	}
	good := make(map[string]int64, len(plan.Steps))
	size := plan.Steps[0].Folder.Manifest.PageSize
	for _, step := range plan.Steps {
		if own := step.Folder.Manifest.PageSize; own != size {
			return nil, nil, nil, fmt.Errorf("%w: pages of %d bytes in %s, and of %d in %s", ErrDamaged, size,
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
