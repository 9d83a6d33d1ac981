package restore

import (
	"context"
	"errors"
)

// testTries is the maximum number of attempts of a test restore when planned objects turn out to be
// missing.
const testTries = 3

// Source.Test runs a test restore of the newest state. It reads every object that a restore would read, decodes
// every page and verifies the checksums, but discards the output. It needs as much memory as [Write] and no
// disk space.
//
// Retention may delete an object during the test. If an object disappears, the test therefore starts over, up
// to three attempts in all. Errors are those of [Source.Plan] and [Write].
func (s *Source) Test(ctx context.Context, o Options) (Result, error) {
	for try := 1; ; try++ {
		plan, err := s.Plan(ctx, Target{})
		if err != nil {
			return Result{}, err
		}
		result, err := Write(ctx, s.store, plan, discardWriter{}, o)
		if !errors.Is(err, ErrMissing) || try == testTries {
			return result, err
		}
	}
}
