package restore

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// randomChain returns the folders of one to three consecutive epochs, newest first. Their objects cover random
// TXID ranges.
func randomChain(rng *rand.Rand) Chain {
	var c Chain
	branch := walstream.TXID(0)
	for epoch := walstream.Epoch(1); epoch <= walstream.Epoch(1+rng.IntN(3)); epoch++ {
		f := &Folder{Folder: layout.EpochFolder("app", epoch, false)}
		f.Manifest = layout.Epoch{Epoch: epoch, Parent: epoch - 1, Branch: branch}
		end := branch + walstream.TXID(1+rng.IntN(8))
		for range rng.IntN(10) {
			o := Object{Segment: layout.Segment{Level: layout.Level(rng.IntN(4)), Min: branch + 1 + walstream.TXID(rng.IntN(int(end-branch)))}}
			o.Max = o.Min + walstream.TXID(rng.IntN(int(end-o.Min)+1))
			if rng.IntN(6) == 0 {
				o.Level, o.Min = layout.LevelSnapshot, 1
			}
			f.Objects = append(f.Objects, o)
		}
		c = append(Chain{f}, c...)
		branch += walstream.TXID(rng.IntN(int(end-branch) + 1))
		if branch == 0 {
			break
		}
	}
	return c
}

// naive is a brute-force reference for MakePlan. It returns the TXID to restore to, the TXID of the
// snapshot to start from, and the minimum number of objects, which is 0 if no plan exists.
func naive(c Chain, target walstream.TXID) (boundary, base walstream.TXID, steps int) {
	var counts []Object
	limit := walstream.TXID(math.MaxUint64)
	for _, f := range c {
		for _, o := range f.Objects {
			if o.Max <= limit && o.Max <= target {
				counts = append(counts, o)
				boundary = max(boundary, o.Max)
			}
		}
		limit = min(limit, f.Manifest.Branch)
	}
	for _, o := range counts {
		if o.Min == 1 {
			base = max(base, o.Max)
		}
	}
	if base == 0 {
		return boundary, 0, 0
	}
	reached := map[walstream.TXID]int{base: 1}
	// Compute the fewest objects needed to reach each TXID, as in the Bellman-Ford algorithm. After n passes,
	// all shortest paths of up to n objects are known. No path uses an object twice, so as many passes as there
	// are objects suffice.
	for range counts {
		for _, o := range counts {
			for at, n := range reached {
				if o.Min <= at+1 && o.Max > at && (reached[o.Max] == 0 || reached[o.Max] > n+1) {
					reached[o.Max] = n + 1
				}
			}
		}
	}
	return boundary, base, reached[boundary]
}

func TestPlanAgainstTryingAll(t *testing.T) {
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	found := map[string]int{}
	for i := range 3000 {
		c := randomChain(rng)
		target := walstream.TXID(rng.IntN(25))
		if rng.IntN(3) == 0 {
			target = math.MaxUint64
		}
		boundary, base, steps := naive(c, target)
		plan, err := MakePlan("app", c, target)
		switch {
		case base == 0 && (errors.Is(err, ErrTooEarly) || errors.Is(err, ErrMissing)):
			found["no base"]++
		case base != 0 && steps == 0 && errors.Is(err, ErrMissing):
			found["gap"]++
		case err != nil || base == 0 || steps == 0:
			t.Fatalf("round %d: %v; boundary %d, base %d, %d steps", i, err, boundary, base, steps)
		default:
			found["plan"]++
			checkPlan(t, plan, boundary, base, steps)
		}
	}
	for _, kind := range []string{"no base", "gap", "plan"} {
		if found[kind] < 30 {
			t.Errorf("only %d of %q: %v", found[kind], kind, found)
		}
	}
}

func checkPlan(t *testing.T, plan *Plan, boundary, base walstream.TXID, steps int) {
	t.Helper()
	first := plan.Steps[0]
	if plan.TXID != boundary || len(plan.Steps) != steps || first.Min != 1 || first.Max != base {
		t.Fatalf("to %d in %d steps from %d; want %d in %d from %d", plan.TXID, len(plan.Steps), first.Max, boundary, steps, base)
	}
	at := base
	for _, s := range plan.Steps[1:] {
		if s.Min > at+1 || s.Max <= at {
			t.Fatalf("%d-%d after %d", s.Min, s.Max, at)
		}
		at = s.Max
	}
	if at != boundary {
		t.Fatalf("ends at %d, not %d", at, boundary)
	}
}
