package txlog

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// content is a database as a map from page numbers to images.
type content map[uint32][]byte

// apply applies x, and checks the order of its pages.
func (c content) apply(t *testing.T, x *walstream.Txn) {
	t.Helper()
	if x.Kind != walstream.KindPages {
		return
	}
	maps.DeleteFunc(c, func(no uint32, _ []byte) bool { return no > x.PageCount })
	last := uint32(0)
	for p, err := range x.Pages {
		testenv.Must(t, err)
		if p.No <= last || p.No > x.PageCount {
			t.Fatalf("page %d after %d, of %d", p.No, last, x.PageCount)
		}
		c[p.No], last = bytes.Clone(p.Data), p.No
	}
}

// scattered returns a transaction that resizes a database and writes some of its pages, partly compressible. Like
// a captured transaction, it includes all the pages that it adds.
func scattered(rnd *rand.Rand, last walstream.Header) *walstream.Txn {
	x := txn(rnd, "app", last.Post, 30+rnd.IntN(20))
	x.PageCount -= 4 // to its last page
	all, seed := x.Pages, rnd.Uint64()
	x.Pages = func(yield func(walstream.Page, error) bool) {
		r := rand.New(rand.NewPCG(seed, 0))
		for p := range all {
			clear(p.Data[r.IntN(pageSize):])
			written := r.IntN(8) == 0 || p.No > last.PageCount
			if written && !yield(p, nil) {
				return
			}
		}
	}
	return x
}

// The log spans several segments, and has another database, a new epoch and a transaction of several records.
func TestMergedLeadsThroughTheSameStates(t *testing.T) {
	t.Parallel()
	rnd, l := newRand(t, 1), openLog(t, t.TempDir(), Options{SegmentSize: 256 << 10})
	start := fill(t, l, rnd, "app", 1)[0].Post
	states, state := map[walstream.Position]content{}, content{}
	for i := range 60 {
		last, _ := l.LastHeader("app")
		x := scattered(rnd, last)
		switch i {
		case 20:
			x = epochRecord("app", x.Pre)
		case 59:
			x = txn(rnd, "app", x.Pre, 2*walstream.MaxRecordSize/pageSize)
		}
		testenv.Must(t, l.Append(x, nil))
		fill(t, l, rnd, "other", 1)
		state.apply(t, x)
		states[x.Post] = maps.Clone(state)
	}
	for _, c := range []struct{ limit, fewest, most int64 }{{0, 60, 60}, {20 * pageSize, 5, 40}, {math.MaxInt64, 3, 3}} {
		at, state, count := start, content{}, int64(0)
		for x, err := range l.Merged("app", start, c.limit) {
			testenv.Must(t, err)
			state.apply(t, x)
			if x.Pre != at || !maps.EqualFunc(state, states[x.Post], bytes.Equal) {
				t.Fatalf("limit %d: wrong transaction from %v to %v after %v", c.limit, x.Pre, x.Post, at)
			}
			at, count = x.Post, count+1
		}
		if at != l.Last("app") || count < c.fewest || count > c.most {
			t.Errorf("limit %d: %d transactions up to %v", c.limit, count, at)
		}
	}
}

func TestMergedStreamsAVeryLargeTransaction(t *testing.T) {
	t.Parallel()
	rnd, l := newRand(t, 2), openLog(t, t.TempDir(), Options{})
	var want []*walstream.Txn
	for _, pages := range []int{1, (maxMergedParts + 1) * walstream.MaxRecordSize / pageSize, 1} {
		want = append(want, txn(rnd, "app", l.Last("app"), pages))
		testenv.Must(t, l.Append(want[len(want)-1], nil))
	}
	for x, err := range l.Merged("app", walstream.Position{}, math.MaxInt64) {
		testenv.Must(t, err)
		testenv.Must(t, compareTxns(x, want[0]))
		want = want[1:]
	}
	if len(want) > 0 {
		t.Errorf("%d transactions are missing", len(want))
	}
}

func TestMergedDetectsDamageAfterItsFirstRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := openLog(t, dir, Options{})
	fill(t, l, newRand(t, 3), "app", 3)
	var failed error
	for x, err := range l.Merged("app", walstream.Position{}, math.MaxInt64) {
		testenv.Must(t, err)
		segment := segments(t, dir)[0]
		info, err := os.Stat(segment)
		testenv.Must(t, err)
		flipBit(t, segment, info.Size()-1)
		for _, failed = range x.Pages {
		}
	}
	if !errors.Is(failed, walstream.ErrCorrupt) {
		t.Errorf("reading the pages: %v", failed)
	}
}

func TestMergedFailsIfTheLogIsRewound(t *testing.T) {
	t.Parallel()
	l := openLog(t, t.TempDir(), Options{})
	txns := fill(t, l, newRand(t, 4), "app", 5)
	var failed error
	for _, failed = range l.Merged("app", walstream.Position{}, 0) {
		testenv.Must(t, l.Void("app", txns[1].Post))
	}
	if !errors.Is(failed, ErrNotOnTimeline) {
		t.Errorf("the loop ended with %v", failed)
	}
}
