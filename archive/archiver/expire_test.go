package archiver

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// expiryPolicy returns a policy with the given retention, and a snapshot every ten minutes.
func expiryPolicy(retention time.Duration) Policy {
	return Policy{Compaction: []time.Duration{time.Minute}, Snapshot: 10 * time.Minute, Retention: retention,
		Detail: []time.Duration{retention}, Grace: 30 * time.Second}.WithDefaults()
}

// objects returns the number of objects in an epoch's folder.
func (w *world) objects(epoch walstream.Epoch) int {
	prefix := layout.EpochFolder(testDB, epoch, false).Prefix + "/"
	return len(slices.DeleteFunc(w.store.Keys(), func(key string) bool { return !strings.HasPrefix(key, prefix) }))
}

// limitedStore rejects every write while it holds limit objects or more. It can also ignore deletions.
type limitedStore struct {
	store.Store
	memory        *store.Memory
	limit         atomic.Int64 // 0 means no limit
	ignoreDeletes atomic.Bool
}

func (w *world) limitStore() *limitedStore {
	s := &limitedStore{memory: w.store}
	w.wrap = func(st store.Store) store.Store {
		s.Store = st
		return s
	}
	return s
}

func (s *limitedStore) full() bool {
	return s.limit.Load() > 0 && int64(len(s.memory.Keys())) >= s.limit.Load()
}

func (s *limitedStore) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if s.full() {
		return errTest
	}
	return s.Store.Put(ctx, key, body, meta)
}

func (s *limitedStore) Replace(ctx context.Context, key, version string, b []byte, meta store.Meta) (string, error) {
	if s.full() {
		return "", errTest
	}
	return s.Store.Replace(ctx, key, version, b, meta)
}

func (s *limitedStore) Delete(ctx context.Context, keys ...string) error {
	if s.ignoreDeletes.Load() {
		return nil
	}
	return s.Store.Delete(ctx, keys...)
}

func TestFullStoreExpiresObjectsAndResumes(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"in the same term": false, "after a restart with a shorter retention": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				s, retention := w.limitStore(), time.Hour
				if restart {
					retention = 1000 * time.Hour
				}
				w.newTerm(expiryPolicy(retention))
				w.run(35*time.Minute, time.Minute)
				s.limit.Store(int64(len(w.store.Keys())))
				w.run(3*time.Minute, time.Minute)
				if w.archiver.Status(testDB).Err == nil {
					w.t.Fatal("the full store causes no error")
				}
				if restart {
					w.newTerm(expiryPolicy(10 * time.Minute))
					time.Sleep(3 * time.Minute)
				} else {
					time.Sleep(time.Hour)
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
				if err := w.archiver.Status(testDB).Err; err != nil {
					w.t.Errorf("after the deletions: %v", err)
				}
			})
		})
	}
}

func TestObjectsExpireAlthoughEveryTermIsShort(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := expiryPolicy(24 * time.Hour) // searches once an hour
		w.newTerm(p)
		first := w.epoch
		w.run(2*time.Minute, time.Minute)
		w.newTerm(p)
		w.run(12*time.Minute, time.Minute)
		w.stop()
		time.Sleep(25 * time.Hour)
		for range 3 {
			w.newTerm(p)
			time.Sleep(20 * time.Second) // less than the grace period
		}
		if n := w.objects(first); n > 0 {
			w.t.Errorf("%d expired objects are left:\n%s", n, w.keys())
		}
	})
}

func TestObjectsOfRemovedKeyExpireOnlyAfterReadableSnapshotDoes(t *testing.T) {
	t.Parallel()
	leaked, next := newKey(t), newKey(t)
	inWorld(t, func(w *world) {
		p := expiryPolicy(time.Hour)
		w.sealKeys = leaked.keys(t)
		w.newTerm(p)
		old := w.epoch
		w.run(2*time.Minute, time.Minute)
		w.stop()
		time.Sleep(2 * time.Hour)
		before := w.objects(old)
		w.sealKeys = next.keys(t)
		w.newTerm(p)
		w.run(50*time.Minute, 5*time.Minute)
		if n := w.objects(old); n != before {
			w.t.Errorf("%d of %d objects are left, although a restore to an hour ago needs them", n, before)
		}
		w.run(20*time.Minute, 5*time.Minute)
		if n := w.objects(old); n > 0 {
			w.t.Errorf("%d objects of the removed key are left:\n%s", n, w.keys())
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

func TestIgnoredDeletionIsReportedAndRetried(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		s := w.limitStore()
		s.ignoreDeletes.Store(true)
		w.newTerm(expiryPolicy(10 * time.Minute))
		w.run(30*time.Minute, 2*time.Minute)
		if st := w.archiver.Status(testDB); !errors.Is(st.Warning, errIgnored) || st.Err != nil || w.eventCount(KindDelete) > 0 {
			w.t.Errorf("warning %v, error %v, %d deletions counted", st.Warning, st.Err, w.eventCount(KindDelete))
		}
		s.ignoreDeletes.Store(false)
		w.run(retryDenied, 10*time.Minute)
		if st := w.archiver.Status(testDB); st.Warning != nil || w.eventCount(KindDelete) == 0 {
			w.t.Errorf("once deletions work: warning %v, %d deletions", st.Warning, w.eventCount(KindDelete))
		}
	})
}

func TestCorruptManifestIsReportedUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := expiryPolicy(time.Hour)
		w.newTerm(p)
		old := w.epoch
		manifest := layout.EpochFolder(testDB, old, false).Manifest()
		w.run(2*time.Minute, time.Minute)
		w.newTerm(p)
		w.run(15*time.Minute, 2*time.Minute)
		w.store.Corrupt(manifest, []byte("{"))
		w.run(90*time.Minute, 10*time.Minute)
		if st := w.archiver.Status(testDB); st.Warning == nil || !strings.Contains(st.Warning.Error(), manifest) {
			w.t.Fatalf("warning: %v", st.Warning)
		}
		if err := w.store.Delete(w.t.Context(), manifest); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		if st := w.archiver.Status(testDB); st.Warning != nil || w.objects(old) > 0 {
			w.t.Errorf("warning %v, %d objects left", st.Warning, w.objects(old))
		}
	})
}

func TestHoldKeepsEarlierEpochsRestorable(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := expiryPolicy(20 * time.Minute)
		w.newTerm(p)
		held := w.epoch
		w.run(3*time.Minute, time.Minute)
		txid := w.pos.TXID - 1
		w.hold = held + 1
		for range 3 {
			w.newTerm(p)
			w.run(30*time.Minute, 3*time.Minute)
		}
		if n := w.objects(held + 1); n != 1 {
			w.t.Errorf("%d objects are left in an expired epoch after the hold, want only its manifest", n)
		}
		w.wantRestored(restore.Target{TXID: txid}, txid)
		w.wantRestored(restore.Target{Time: w.times[txid].Add(time.Second)}, txid)

		w.archiver.SetHold(0)
		time.Sleep(10 * time.Second) // the deletions are scheduled, but not due
		w.archiver.SetHold(HoldAll)
		time.Sleep(time.Hour)
		w.wantRestored(restore.Target{TXID: txid}, txid)

		w.archiver.SetHold(0)
		time.Sleep(time.Minute)
		if n := w.objects(held) + w.objects(held+1); n > 0 {
			w.t.Errorf("%d objects are left after the hold has ended", n)
		}
	})
}

// A search that finds no recent snapshot schedules the next one by the detail period, which may be far longer than
// the retention.
func TestNewSnapshotSchedulesExpiryOfItsPredecessors(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := expiryPolicy(time.Minute)
		p.Detail = []time.Duration{24 * time.Hour}
		w.newTerm(p)
		w.run(15*time.Minute, 30*time.Second)
		if w.eventCount(KindDelete) == 0 {
			w.t.Errorf("nothing has expired:\n%s", w.keys())
		}
	})
}

// A job that keeps failing must not starve the jobs of lower priority in its lane.
func TestFailingJobBacksOffAlone(t *testing.T) {
	now := time.Now()
	s := newPlanner(expiryPolicy(time.Hour), Report{}, now)
	s.due[0], s.sweepAt = now, now
	s.failed(laneMaintenance, jobCompact, errTest, now)
	if j, _ := s.next(laneMaintenance, now); j != jobSweep {
		t.Errorf("job %d is due, want the search for expired objects", j)
	}
	if s.succeeded(laneMaintenance, jobSweep, now); !errors.Is(s.err(), errTest) {
		t.Errorf("another job's success cleared the failure: %v", s.err())
	}
}

// With a short retention or a backlog, a segment can expire before it is merged.
func TestExpiredSegmentIsNeitherMergedNorRepaired(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(Policy{
			Compaction: []time.Duration{time.Hour}, Snapshot: 5 * time.Minute, Retention: 10 * time.Minute, Grace: 30 * time.Second,
		}.WithDefaults())
		w.run(150*time.Minute, time.Minute)
		if w.eventCount(KindDelete) == 0 || w.eventCount(KindCompaction) == 0 {
			w.t.Fatalf("no deletion or no compaction has run:\n%s", w.keys())
		}
		if n := w.eventCount(KindError); n != 0 {
			w.t.Errorf("the archiver has reported %d errors, want none", n)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}
