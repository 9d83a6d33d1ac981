package archiver

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Whichever jobs become due, and however often, a due job is never overtaken twice by the same job.
func TestNoJobStarvesAnother(t *testing.T) {
	rnd, now := rand.New(rand.NewPCG(testenv.Seed(t), 1)), time.Now()
	s := newPlanner(testPolicy(), Report{Deletes: []Range{{Epoch: 1}}}, now)
	s.found(1, walstream.Position{Epoch: 1, TXID: 1}, now)
	s.snapshot, s.changed = now, true
	setDue := [jobKinds]func(at time.Time){
		jobUpload:    func(at time.Time) { s.dirty = at },
		jobReport:    func(at time.Time) { s.reportedAt = at },
		jobCompact:   func(at time.Time) { s.due[0], s.due[1] = at, at },
		jobSnapshot:  func(at time.Time) { s.healAt = at },
		jobSweep:     func(at time.Time) { s.sweepAt = at },
		jobRemove:    func(at time.Time) { s.removeAt = at },
		jobSpotCheck: func(at time.Time) { s.spotCheckAt = at },
		jobProve:     func(at time.Time) { s.proveAt = at },
	}
	for _, l := range []lane{laneUpload, laneMaintenance} {
		ahead := map[job][]job{} // for each due job, the jobs that have overtaken it
		for range 1000 {
			for _, c := range s.candidates(l) {
				if _, due := ahead[c.job]; !due && rnd.IntN(4) > 0 {
					ahead[c.job] = nil
					setDue[c.job](now.Add(-time.Hour))
				} else if !due {
					setDue[c.job](now.Add(time.Hour))
				}
			}
			j, _ := s.next(l, now)
			if _, due := ahead[j]; !due && len(ahead) > 0 {
				t.Fatalf("job %d runs, but these are due: %v", j, ahead)
			}
			s.started(l, j, now)
			delete(ahead, j)
			for waiting, others := range ahead {
				if slices.Contains(others, j) {
					t.Fatalf("job %d overtakes job %d again, after %v", j, waiting, others)
				}
				ahead[waiting] = append(others, j)
			}
		}
	}
}

// An upload that takes longer than the segment interval is followed by the next one without a pause.
func TestSlowStoreDelaysNoJobForever(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := Policy{Snapshot: time.Minute, Retention: 2 * time.Minute, Grace: 10 * time.Second}.WithDefaults()
		w.store.Inject(store.Fault{Delay: 3 * time.Second})
		w.newTerm(p)
		w.run(20*time.Minute, 900*time.Millisecond)
		if age := time.Since(w.Report(testDB).Time); age > time.Minute {
			w.t.Errorf("the last reported commit is %s old", age)
		}
		for _, kind := range []EventKind{KindCompaction, KindSnapshot, KindDelete} {
			if n := w.eventCount(kind); n < 2 {
				w.t.Errorf("%d events of kind %s", n, kind)
			}
		}
	})
}

// A flush that arrives during a progress report does not fail with that report.
func TestFlushIgnoresFailedReport(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.allowReports(false)
		w.tellDelay = time.Minute
		w.newTerm(testPolicy())
		w.run(10*time.Second, time.Second)
		if err := w.archiver.Flush(w.t.Context(), testDB); err != nil {
			w.t.Error(err)
		}
	})
}
