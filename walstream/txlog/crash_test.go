package txlog

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// crasher modifies a log on a simulated disk that crashes, and tracks the states that each database may be
// in after the crash.
type crasher struct {
	rnd *rand.Rand
	fs  *memFS
	log *Log
	dbs map[string]*history
}

// history lists the states of one database since the last completed sync. Recovery must produce one of
// them.
type history struct {
	states []dbState
}

// dbState describes what one database's log may contain after a crash. Transactions up to maxBase may be
// missing, because they were trimmed.
type dbState struct {
	begin   walstream.Position
	txns    []*walstream.Txn
	maxBase walstream.Position
}

func (h *history) current() dbState { return h.states[len(h.states)-1] }

func (h *history) push(p dbState) { h.states = append(h.states, p) }

func (p dbState) last() walstream.Position {
	if len(p.txns) == 0 {
		return p.begin
	}
	return p.txns[len(p.txns)-1].Post
}

// TestCrash repeatedly crashes a log at a random disk operation. All synced data must survive, along with
// some prefix of the unsynced data.
func TestCrash(t *testing.T) {
	seed := *seedFlag
	if seed == 0 {
		seed = testenv.Seed(t)
	}
	rnd := newRand(t, seed)
	c := &crasher{rnd: rnd, fs: newMemFS(rnd), dbs: map[string]*history{}}
	for _, name := range []string{"a", "bb"} {
		c.dbs[name] = &history{states: []dbState{{}}}
	}
	crashes := testenv.ByTier(30, 150, 150)
	for i := range crashes {
		c.open(t)
		if t.Failed() {
			t.Fatalf("after crash %d", i)
		}
		c.fs.mu.Lock()
		c.fs.countdown, c.fs.crashed = 1+rnd.IntN(60), nil
		c.fs.mu.Unlock()
		for c.crashed() == nil {
			c.step(t)
		}
		old := c.log
		c.fs = c.crashed()
		_ = old.Close() // Closing cannot affect c.fs, which is a copy of the disk taken at the crash.
	}
}

func (c *crasher) crashed() *memFS {
	c.fs.mu.Lock()
	defer c.fs.mu.Unlock()
	return c.fs.crashed
}

// open reopens the log after a crash and determines which of its possible states each database is in.
func (c *crasher) open(t *testing.T) {
	l, err := Open(t.TempDir(), Options{SegmentSize: 4 << 10, fs: c.fs})
	if err != nil {
		t.Fatal(err)
	}
	c.log = l
	for name, h := range c.dbs {
		i := slices.IndexFunc(h.states, func(p dbState) bool { return c.matches(name, p) == nil })
		if i < 0 {
			for i, p := range h.states {
				t.Errorf("%s is not in state %d of %d: %v", name, i, len(h.states), c.matches(name, p))
			}
			return
		}
		p := h.states[i]
		p.maxBase = l.First(name)
		h.states = []dbState{p}
		if got := l.Durable(name); got != p.last() {
			t.Errorf("%s is durable up to %v, last is %v", name, got, p.last())
		}
	}
}

// matches returns an error unless the log holds the named database in state p.
func (c *crasher) matches(name string, p dbState) error {
	if got := c.log.Last(name); got != p.last() {
		return errors.New("last is " + got.String() + ", not " + p.last().String())
	}
	first := c.log.First(name)
	if first.Compare(p.maxBase) > 0 {
		return errors.New("first is " + first.String() + ", at most " + p.maxBase.String())
	}
	want := p.txns
	if first != p.begin {
		i := slices.IndexFunc(want, func(x *walstream.Txn) bool { return x.Post == first })
		if i < 0 {
			return errors.New("first is " + first.String())
		}
		want = want[i+1:]
	}
	i := 0
	for x, err := range c.log.Since(name, first) {
		if err != nil {
			return err
		}
		if i == len(want) {
			return errors.New("too many transactions")
		}
		if err := compareTxns(x, want[i]); err != nil {
			return err
		}
		i++
	}
	if i < len(want) {
		return errors.New("transactions are missing")
	}
	return nil
}

func (c *crasher) step(t *testing.T) {
	name := []string{"a", "bb"}[c.rnd.IntN(2)]
	h := c.dbs[name]
	p := h.current()
	switch n := c.rnd.IntN(100); {
	case n < 60:
		c.append(t, name, 1+c.rnd.IntN(3))
	case n < 66:
		c.append(t, name, 300)
	case n < 70:
		c.appendAborted(t, name)
	case n < 74:
		pos := walstream.Position{Epoch: p.last().Epoch + 1, TXID: p.last().TXID, Checksum: walstream.ChecksumFlag | walstream.Checksum(c.rnd.Uint64())}
		h.push(dbState{begin: pos, maxBase: pos})
		testenv.Must(t, c.log.Base(base(name, pos)))
	case n < 82:
		c.void(t, name)
	case n < 86:
		c.trim(t)
	default:
		c.sync(t)
	}
}

func (c *crasher) append(t *testing.T, name string, n int) {
	h := c.dbs[name]
	p := h.current()
	x := txn(c.rnd, name, p.last(), n)
	p.txns = append(slices.Clip(p.txns), x)
	h.push(p)
	testenv.Must(t, c.log.Append(x, nil))
}

func (c *crasher) appendAborted(t *testing.T, name string) {
	x := txn(c.rnd, name, c.dbs[name].current().last(), 600)
	_, err := c.log.AppendStream(&x.Header, func(yield func(walstream.Page, error) bool) {
		for p, err := range x.Pages {
			if p.No == 300 && c.rnd.IntN(2) == 0 {
				c.sync(t)
			}
			if p.No == 590 {
				yield(walstream.Page{}, errBroken)
				return
			}
			if !yield(p, err) {
				return
			}
		}
	})
	if !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
}

func (c *crasher) void(t *testing.T, name string) {
	h := c.dbs[name]
	p := h.current()
	// Collect the positions to which this database's log can be rewound, leaving out those that were trimmed.
	var on []walstream.Position
	if p.maxBase.Compare(p.begin) <= 0 {
		on = append(on, p.begin)
	}
	for _, x := range p.txns {
		if x.Post.Compare(p.maxBase) >= 0 {
			on = append(on, x.Post)
		}
	}
	to := on[c.rnd.IntN(len(on))]
	p.txns = p.txns[:slices.IndexFunc(p.txns, func(x *walstream.Txn) bool { return x.Post == to })+1]
	h.push(p)
	testenv.Must(t, c.log.Void(name, to))
	c.forgetOldStates()
}

func (c *crasher) trim(t *testing.T) {
	dropped, err := c.log.Trim(func(db string) walstream.Position { return c.log.Last(db) }, 0)
	testenv.Must(t, err)
	for _, d := range dropped {
		h := c.dbs[d.Database]
		p := h.current()
		p.maxBase = d.To
		h.push(p)
	}
	// The Trim call above may have removed old transactions from the log. A crash can return a database to any
	// state in h.states, so allow the removed transactions to be missing in each of those states.
	for _, h := range c.dbs {
		for i := range h.states {
			h.states[i].maxBase = maxPosition(h.states[i].maxBase, h.current().maxBase)
		}
	}
}

func maxPosition(a, b walstream.Position) walstream.Position {
	if a.Compare(b) > 0 {
		return a
	}
	return b
}

func (c *crasher) sync(t *testing.T) {
	testenv.Must(t, c.log.Sync(context.Background()))
	c.forgetOldStates()
}

// forgetOldStates is called after a sync. From then on, the test fails if a crash takes a database back beyond
// its current state.
//
// It does nothing once the simulated crash has happened. That crash only copies the disk while the log keeps
// running, so later syncs do not affect the copy.
func (c *crasher) forgetOldStates() {
	if c.crashed() != nil {
		return
	}
	for _, h := range c.dbs {
		h.states = []dbState{h.current()}
	}
}
