package archiver

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// tieredStore has moved the snapshots that were written before a cutoff to cold storage.
type tieredStore struct {
	store.Store
	cutoff atomic.Int64 // Unix time
}

func (s *tieredStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	if o, err := s.Stat(ctx, key); err == nil && strings.Contains(key, "/0009/") && o.Modified.Unix() < s.cutoff.Load() {
		return nil, o, store.ErrOffline
	}
	return s.Store.Get(ctx, key, offset, length)
}

// meetColdSnapshot archives a snapshot, moves it to cold storage, and runs a test restore.
func (w *world) meetColdSnapshot(p Policy) *tieredStore {
	tiered := &tieredStore{Store: w.store}
	w.wrap = func(store.Store) store.Store { return tiered }
	w.newTerm(p)
	w.commitAndArchive()
	time.Sleep(time.Minute)
	tiered.cutoff.Store(time.Now().Unix())
	if _, err := w.archiver.Test(w.t.Context(), testDB); !errors.Is(err, store.ErrOffline) || Unusable(err) {
		w.t.Fatalf("Test() = %v, want cold storage and no damage", err)
	}
	return tiered
}

func (w *world) wantSnapshotAdvice() {
	w.t.Helper()
	if err := w.archiver.Status(testDB).Err; err == nil || !strings.Contains(err.Error(), "lsnode snapshot app") {
		w.t.Errorf("status error = %v, want the advice to take a snapshot", err)
	}
}

func TestColdStorageIsReportedUntilATestRestorePasses(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{testPolicy().Test, -1} {
		inWorld(t, func(w *world) {
			p := testPolicy()
			p.Test = interval
			tiered := w.meetColdSnapshot(p)
			w.wantSnapshotAdvice()
			w.store.Inject(store.Fault{Kind: store.KindList, Err: errTest, Times: 1}) // the next test is inconclusive
			time.Sleep(2 * time.Minute)
			w.wantSnapshotAdvice()
			tiered.cutoff.Store(0)
			time.Sleep(2 * time.Minute)
			testenv.Must(w.t, w.archiver.Status(testDB).Err)
			if n := w.eventCount(KindSnapshot); n != 1 {
				w.t.Errorf("%d snapshots, want only the first", n)
			}
		})
	}
}

func TestSnapshotEndsTheReportOfColdStorage(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*world){
		"idle":            func(*world) {},
		"after a commit":  (*world).commitAndArchive,
		"after a restart": func(w *world) { w.newTerm(testPolicy()) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.meetColdSnapshot(testPolicy())
				time.Sleep(time.Minute)
				then(w)
				time.Sleep(3 * time.Hour)
				w.wantSnapshotAdvice()
				_, err := w.archiver.Snapshot(w.t.Context(), testDB)
				testenv.Must(w.t, err)
				time.Sleep(time.Second)
				s := w.archiver.Status(testDB)
				testenv.Must(w.t, s.Err)
				if time.Since(s.Tested.At) > time.Second {
					w.t.Errorf("last test restore: %+v, want one of the new snapshot", s.Tested)
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}
