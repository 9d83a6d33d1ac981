package restore

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// listing wraps a store and counts the objects that its List calls return.
type listing struct {
	store.Store
	listed int
}

func (l *listing) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range l.Store.List(ctx, prefix, after, delimited) {
			l.listed++
			if !yield(o, err) {
				return
			}
		}
	}
}

// busyArchive simulates the uploads and compactions of an active database, using objects with dummy
// content.
type busyArchive struct {
	t     *testing.T
	rng   *rand.Rand
	st    *store.Memory
	epoch walstream.Epoch
	end   walstream.TXID
	// done holds, for each compaction level, the last TXID of the newest segment written at that level.
	done map[layout.Level]walstream.TXID
}

func (b *busyArchive) put(s layout.Segment) {
	key := layout.EpochFolder("app", b.epoch, b.st.Directory()).Key(s)
	if err := b.st.Put(b.t.Context(), key, store.Bytes([]byte("x")), nil); err != nil {
		b.t.Fatal(err)
	}
}

// begin starts a new epoch that continues from the last transaction. For the first epoch it also writes a
// snapshot.
func (b *busyArchive) begin() {
	m := layout.Epoch{Version: layout.Version, Cluster: "c", Database: "app", Epoch: b.epoch + 1, Node: "n", Created: time.Unix(1, 0).UTC(), PageSize: 4096, Parent: b.epoch, Branch: b.end}
	text, err := m.Encode()
	if err != nil {
		b.t.Fatal(err)
	}
	b.epoch++
	b.done = map[layout.Level]walstream.TXID{layout.LevelRaw: b.end, layout.Level30s: b.end, layout.Level5m: b.end}
	if err := b.st.Put(b.t.Context(), layout.EpochFolder("app", b.epoch, b.st.Directory()).Manifest(), store.Bytes(text), nil); err != nil {
		b.t.Fatal(err)
	}
	if b.end == 0 {
		b.end = 1
		b.put(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 1})
		b.done = map[layout.Level]walstream.TXID{layout.LevelRaw: 1, layout.Level30s: 1, layout.Level5m: 1}
	}
}

// work archives a few commits and occasionally compacts or adds a snapshot.
func (b *busyArchive) work() {
	first := b.end + 1
	b.end += 1 + walstream.TXID(b.rng.IntN(3))
	b.put(layout.Segment{Level: layout.LevelRaw, Min: first, Max: b.end})
	b.done[layout.LevelRaw] = b.end
	for _, m := range []struct {
		to, from layout.Level
		each     int
	}{{layout.Level30s, layout.LevelRaw, 10}, {layout.Level5m, layout.Level30s, 60}} {
		if b.rng.IntN(m.each) == 0 && b.done[m.to] < b.done[m.from] {
			b.put(layout.Segment{Level: m.to, Min: b.done[m.to] + 1, Max: b.done[m.from]})
			b.done[m.to] = b.done[m.from]
		}
	}
	if b.rng.IntN(300) == 0 {
		b.put(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: b.end})
	}
}

// PlanNewest must return the same plan as Source.Plan while listing far fewer objects. This must hold as the
// archive grows, changes epochs and loses objects.
func TestPlanFromOutline(t *testing.T) {
	testenv.Extended(t, "simulates a long run of the archiver")
	seed := testenv.Seed(t)
	b := &busyArchive{t: t, rng: rand.New(rand.NewPCG(seed, 0)), st: store.NewMemory(nil)}
	b.begin()
	l := &listing{Store: b.st}
	s := NewSource(l, "app")
	var before *Outline
	part, whole, lost, other := 0, 0, 0, 0
	for i := range 4000 {
		b.work()
		if i%1500 == 1499 {
			b.begin()
		}
		if i%20 != 0 {
			continue
		}
		l.listed = 0
		plan, err := s.Plan(t.Context(), Target{})
		if err != nil && lost == 0 {
			t.Fatal(err)
		}
		all := l.listed
		// Occasionally delete an object that the plan uses. Other objects may still cover its transactions.
		if err == nil && i > 3000 && (b.rng.IntN(8) == 0 || lost == 0) {
			step := plan.Steps[b.rng.IntN(len(plan.Steps))]
			if err := b.st.Delete(t.Context(), step.Key()); err != nil {
				t.Fatal(err)
			}
			lost++
			plan, err = s.Plan(t.Context(), Target{})
		}
		l.listed = 0
		got, outline, gotErr := s.PlanNewest(t.Context(), before)
		if (err == nil) != (gotErr == nil) || err == nil && got.TXID != plan.TXID {
			t.Fatalf("round %d: %v, %v; with everything looked at %v, %v", i, got, gotErr, plan, err)
		}
		// No restore is possible, because an object that this test deleted left a gap. Add a snapshot, as the
		// archiver would, so that the test can continue.
		if err != nil {
			b.put(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: b.end})
			before = nil
			continue
		}
		if !slices.EqualFunc(got.Steps, plan.Steps, func(a, b Step) bool { return a.Key() == b.Key() }) {
			other++
		}
		if lost == 0 {
			part, whole = part+l.listed, whole+all
		}
		before = outline
		for i := range before.folders {
			before.folders[i].count = outlineAbove
		}
	}
	if other > 0 {
		t.Errorf("%d plans are not those of a restore", other)
	}
	t.Logf("%d objects listed, %d by plans that look at everything; then %d objects were lost", part, whole, lost)
	if part > whole/5 || lost == 0 {
		t.Error("too many objects are listed, or none was lost")
	}
}
