package restore

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Chain.restorePoints returns exactly the TXIDs to which MakePlan can restore. The test uses random archives
// with gaps and overlapping segments.
func TestRestorePoints(t *testing.T) {
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 500 {
		f := &Folder{}
		for range rng.IntN(25) {
			first := walstream.TXID(2 + rng.IntN(25))
			s := layout.Segment{Min: first, Max: first + walstream.TXID(rng.IntN(4))}
			if rng.IntN(6) == 0 {
				s.Level, s.Min = layout.LevelSnapshot, 1
			}
			f.Objects = append(f.Objects, Object{Segment: s})
		}
		var want []walstream.TXID
		for txid := range walstream.TXID(30) {
			if plan, err := MakePlan("", Chain{f}, txid); err == nil && plan.TXID == txid {
				want = append(want, txid)
			}
		}
		if got := (Chain{f}).restorePoints(); !slices.Equal(got, want) {
			t.Fatalf("%v: got %v, want %v", f.Objects, got, want)
		}
	}
}

// An outline summarizes a restore plan, so that a later plan can list less of the archive. If the plan uses a
// segment above the default compaction levels, the outline must make the later listing include that level.
func TestOutlineOfHighLevels(t *testing.T) {
	f := &Folder{Objects: []Object{
		{Segment: layout.Segment{Level: 5, Min: 2, Max: 9}},
		{Segment: layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 1}},
	}}
	plan, err := MakePlan("", Chain{f}, 9)
	if err != nil {
		t.Fatal(err)
	}
	x := plan.outline(nil).folders[0]
	if !slices.Contains(segmentLevels(&Folder{}, x), 5) || x.from[5] > 2 {
		t.Errorf("the next listing would miss level 5: %+v", x)
	}
}
