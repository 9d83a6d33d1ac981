package archiver

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// skewedStore is a store whose clock is behind this host's.
type skewedStore struct {
	store.Store
	by time.Duration
}

// Stat implements [store.Store].
func (b skewedStore) Stat(ctx context.Context, key string) (store.Object, error) {
	o, err := b.Store.Stat(ctx, key)
	o.Modified = o.Modified.Add(-b.by)
	return o, err
}

// List implements [store.Store].
func (b skewedStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range b.Store.List(ctx, prefix, after, delimited) {
			o.Modified = o.Modified.Add(-b.by)
			if !yield(o, err) {
				return
			}
		}
	}
}

// TestStoreTells checks that object ages are measured by the store's clock, even if this host's clock is
// far ahead.
func TestStoreTells(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		w.skew = 40 * 24 * time.Hour
		p := sweepPolicy()
		p.Snapshot = 5 * time.Minute
		w.newTerm(p)
		began := time.Now()
		w.run(40*time.Minute, 6*time.Second)
		if n := w.eventCount(KindDelete); n == 0 {
			w.t.Error("nothing was deleted: merged segments should be")
		}
		for age := time.Minute; age < 35*time.Minute; age += time.Minute {
			at := began.Add(age)
			if txid, err := w.restored(restore.Target{Time: at}); err != nil || at.Sub(w.times[txid]) > time.Minute {
				w.t.Errorf("restored to %s after the beginning: the state of %s before, %v", age, at.Sub(w.times[txid]), err)
			}
		}
	})
}

// TestNothingGoesInDoubt checks that the archiver deletes no expired objects while a clock may be wrong, and
// that it resumes deleting once the clocks agree again.
func TestNothingGoesInDoubt(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		w.newTerm(sweepPolicy())
		for range 2 {
			w.run(10*time.Minute, 5*time.Second)
			w.setClockErr(errTest)
			time.Sleep(time.Second) // let the archiver's running jobs finish
			deleted := w.eventCount(KindDelete)
			if deleted == 0 {
				w.t.Fatal("nothing was deleted before")
			}
			w.run(10*time.Minute, 5*time.Second)
			if n := w.eventCount(KindDelete) - deleted; n > 0 {
				w.t.Errorf("%d times something was deleted", n)
			}
			w.setClockErr(nil)
			w.run(3*time.Minute, 5*time.Second)
			if w.eventCount(KindDelete) == deleted {
				w.t.Error("nothing is deleted once the clocks agree")
			}
		}
		if s := w.archiver.Status(testDB); s.Err != nil {
			w.t.Error(s.Err)
		}
	})
}

// TestToldByAClockAhead loads archiver state that was saved while the clock was 40 days fast. Periodic jobs
// must not wait for that date. The state also schedules some archive objects for deletion. That deletion must
// be canceled, because the objects may not really have expired.
func TestToldByAClockAhead(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	ahead := now.Add(40 * 24 * time.Hour)
	gone := Range{Epoch: 1, Max: 7, At: ahead}
	p := sweepPolicy()
	s := newPlanner(p, Report{Epoch: 1, TXID: 9, Snapshot: ahead, Deletes: []Range{gone}, Proven: Proof{TXID: 9, At: ahead}, Tested: Proof{TXID: 9, At: ahead}}, now)
	s.found(1, walstream.Position{Epoch: 1, TXID: 9}, now)
	s.changed = true
	for what, at := range map[string]time.Time{"snapshot": s.snapshotAt(), "proof": s.proveAt, "test": s.testAt(), "removal": s.removeDue()} {
		if limit := now.Add(max(p.Snapshot, proveIdle, p.Test)); at.IsZero() || at.After(limit) {
			t.Errorf("%s is due at %s, not before %s", what, at, limit)
		}
	}
	if ranges, void, _ := s.removable(now); len(ranges) != 0 || len(void) != 1 {
		t.Errorf("removable: %v, void: %v; want the range to be decided on anew", ranges, void)
	}
}

// Repairing a damaged archive restarts the deadline for the next test restore, so that test is not immediately
// reported as overdue.
func TestRetestNotOverdue(t *testing.T) {
	p, began := sweepPolicy(), time.Now()
	p.Test = 24 * time.Hour
	s := newPlanner(p, Report{Epoch: 1, TXID: 9}, began)
	now := began.Add(30 * p.Test)
	s.proved(9, now)
	s.tests.passed(Proof{TXID: 9, At: now.Add(-p.Test)})
	s.tests.failed(now, true)
	s.tests.healed(now)
	if err := s.expired(now); err != nil {
		t.Errorf("right after the repair: %v", err)
	}
	now = now.Add(3 * p.Test)
	s.proved(9, now)
	if s.expired(now) == nil {
		t.Error("the test restore never becomes overdue")
	}
}
