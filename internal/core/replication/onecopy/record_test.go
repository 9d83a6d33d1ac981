package onecopy

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

var errTimeout = errors.New("the outcome is unknown")

// world runs a record against the real replicated state. Commands take time, can fail, and can take effect long after their
// failure. Every change checks that each confirmed commit is on a quorum or covered by the record.
type world struct {
	t    *testing.T
	late sync.WaitGroup

	mu        sync.Mutex
	rand      *rand.Rand
	state     *state.State
	confirmed map[string]walstream.TXID
	onQuorum  map[string]walstream.TXID
	clearings int
}

func (w *world) change(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
	for db, txid := range w.confirmed {
		if txid > w.onQuorum[db] && !w.state.LacksConfirmed("standby") {
			w.t.Errorf("commit %d of %s is confirmed, but a quorum has only %d and the record is clear", txid, db, w.onQuorum[db])
		}
	}
}

func (w *world) draw(n int) (drawn int) {
	w.change(func() { drawn = w.rand.IntN(n) })
	return drawn
}

func (w *world) pause(most time.Duration) { time.Sleep(time.Duration(w.draw(int(most)))) }

func (w *world) apply(serial uint64, set bool) error {
	entry, err := state.Command{SetOneCopy: &state.SetOneCopy{Epoch: 1, Serial: serial, Set: set}}.Encode()
	if err != nil {
		return err
	}
	w.change(func() {
		if w.state, _, err = state.Apply(w.state, entry); err == nil && !set {
			w.clearings++
		}
	})
	return err
}

func (w *world) commit(_ context.Context, serial uint64, set bool) error {
	w.pause(clearPoll)
	defer w.pause(clearPoll)
	switch w.draw(6) {
	case 0:
		return errTimeout
	case 1:
		return errors.Join(w.apply(serial, set), errTimeout)
	case 2:
		w.late.Go(func() {
			w.pause(10 * clearPoll)
			_ = w.apply(serial, set) // a later command may have superseded it
		})
		return errTimeout
	}
	return w.apply(serial, set)
}

func (w *world) stored(_ context.Context, commits positions) positions {
	w.change(func() {
		maps.DeleteFunc(commits, func(db string, pos walstream.Position) bool { return pos.TXID > w.onQuorum[db] })
	})
	w.pause(clearPoll)
	return commits
}

// write confirms commits of one database, which reach a quorum some time later.
func (w *world) write(ctx context.Context, r *record, db string) {
	for txid := walstream.TXID(1); txid <= 100; txid++ {
		w.pause(20 * clearPoll)
		if r.cover(ctx, db, walstream.Position{Epoch: 1, TXID: txid}) == nil {
			w.change(func() { w.confirmed[db] = txid })
		}
		w.late.Go(func() {
			w.pause(5 * clearPoll)
			w.change(func() { w.onQuorum[db] = max(w.onQuorum[db], txid) })
		})
	}
}

func TestRecordCoversEveryConfirmedCommitAndIsClearedInTheEnd(t *testing.T) {
	seed := uint64(testenv.Seed(t))
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 0)), state: state.New(),
			confirmed: map[string]walstream.TXID{}, onQuorum: map[string]walstream.TXID{}}
		w.state.Primary = state.Primary{Node: "primary", Epoch: 1}
		r := newRecord(false, nil)
		r.commit, r.stored = w.commit, w.stored
		go r.run(t.Context())
		var writers sync.WaitGroup
		for _, db := range []string{"a", "b"} {
			writers.Go(func() { w.write(t.Context(), r, db) })
		}
		writers.Wait()
		time.Sleep(time.Minute)
		w.late.Wait()
		w.change(func() {
			if w.state.LacksConfirmed("standby") || w.clearings < 5 || len(w.confirmed) < 2 {
				t.Errorf("the record is %+v after %d clearings and the confirmations %v", w.state.OneCopy, w.clearings, w.confirmed)
			}
		})
	})
}

func TestRecordStandsUntilAQuorumHasTheLastCommit(t *testing.T) {
	commit := func(txid walstream.TXID) walstream.Position { return walstream.Position{Epoch: 1, TXID: txid} }
	for name, c := range map[string]struct {
		inherited bool
		covered   []walstream.TXID
	}{
		"from an earlier term":            {inherited: true},
		"with confirmations out of order": {covered: []walstream.TXID{2, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t, rand: rand.New(rand.NewPCG(0, 0)), state: state.New(), onQuorum: map[string]walstream.TXID{"a": 1}}
			w.state.Primary = state.Primary{Node: "primary", Epoch: 1}
			r := newRecord(c.inherited, positions{"a": commit(2)})
			r.commit = func(_ context.Context, serial uint64, set bool) error { return w.apply(serial, set) }
			r.stored = w.stored
			go r.run(t.Context())
			for _, txid := range c.covered {
				testenv.Must(t, r.cover(t.Context(), "a", commit(txid)))
			}
			for _, want := range []int{0, 1} {
				time.Sleep(time.Minute)
				w.change(func() {
					if w.clearings != want {
						t.Errorf("%s: %d clearings while a quorum has commit %d, want %d", name, w.clearings, w.onQuorum["a"], want)
					}
					w.onQuorum["a"] = 2
				})
			}
		})
	}
}

func TestRequestStopsWaitingForACommandThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecord(false, nil)
		r.commit = func(ctx context.Context, _ uint64, _ bool) error { <-ctx.Done(); return ctx.Err() }
		go r.cover(t.Context(), "a", walstream.Position{Epoch: 1, TXID: 1})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := r.cover(ctx, "a", walstream.Position{Epoch: 1, TXID: 2}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}
