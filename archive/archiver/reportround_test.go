package archiver

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// batchingNode counts the reports that start at each instant, which Raft can store with one fsync.
type batchingNode struct {
	*world
	batches map[time.Time]int // guarded by world.mu
}

func (n batchingNode) Tell(context.Context, string, Report) error {
	n.mu.Lock()
	n.batches[time.Now()]++
	n.mu.Unlock()
	time.Sleep(time.Millisecond)
	return nil
}

func TestRoutineReportsAreProposedTogether(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		const tenants = 50
		n := batchingNode{w, map[time.Time]int{}}
		a := New(Config{Log: w.log, Node: n, Policy: Policy{Test: -1}.WithDefaults(), Epoch: 1, Logger: slog.New(slog.DiscardHandler)})
		go a.Run(w.t.Context())
		for round, want := range []int{tenants, 1, 1} { // first reports do not wait
			for i := range tenants {
				d := a.Database(fmt.Sprint("tenant", i))
				a.update(d, func(p *planner, now time.Time) {
					p.found(1, walstream.Position{Epoch: 1, TXID: walstream.TXID(round + 1)}, now)
					a.scheduleLocked(d, now)
				})
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(6 * time.Second)
			w.mu.Lock()
			if len(n.batches) != want {
				w.t.Errorf("round %d: %d batches of reports, want %d", round, len(n.batches), want)
			}
			clear(n.batches)
			w.mu.Unlock()
		}
	})
}

func TestUrgentReportsDoNotWaitForTheRound(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(*world){
		"flush": func(w *world) { testenv.Must(w.t, w.archiver.Flush(w.t.Context(), testDB)) },
		"snapshot": func(w *world) {
			_, err := w.archiver.Snapshot(w.t.Context(), testDB)
			testenv.Must(w.t, err)
		},
		"deletion": func(w *world) {
			d := w.archiver.Database(testDB)
			w.archiver.update(d, func(p *planner, now time.Time) {
				p.swept([]Range{{Epoch: 1, Folder: true, At: now}}, time.Time{}, now)
				w.archiver.scheduleLocked(d, now)
			})
		},
	} {
		afterFirstCheck(t, name, func(w *world) {
			time.Sleep(time.Until(nextMultiple(time.Minute, time.Now())))
			w.run(2*time.Second, 2*time.Second)
			if w.Report(testDB).TXID == w.pos.TXID {
				w.t.Fatal("a routine report has not waited for its round")
			}
			act(w)
			time.Sleep(time.Second)
			if got := w.Report(testDB).TXID; got != w.pos.TXID {
				w.t.Errorf("reported transaction %d, want %d", got, w.pos.TXID)
			}
		})
	}
}
