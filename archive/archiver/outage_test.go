package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestAsFineAfterAnOutage checks point-in-time recovery for commits made during a store outage. A restore must
// end at most two seconds before the requested time. Days later, when the smallest segments have expired, the
// limit is one minute.
func TestAsFineAfterAnOutage(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(5*time.Second, 100*time.Millisecond)
		began := time.Now()
		for range 2 {
			w.store.Inject(store.Fault{Err: errTest})
			w.run(6*time.Minute, 300*time.Millisecond)
			w.store.Inject()
			w.run(2*time.Minute, 300*time.Millisecond)
		}
		length := time.Since(began)
		nearer := func(than time.Duration) {
			t.Helper()
			for range 30 {
				then := began.Add(time.Duration(w.rnd.Int64N(int64(length))))
				txid, err := w.restored(restore.Target{Time: then})
				if late := then.Sub(w.times[txid]); err != nil || late < 0 || late > than {
					t.Errorf("%s after the beginning: the state of %s before, %v", then.Sub(began), late, err)
				}
			}
		}
		nearer(2 * time.Second)
		all := len(w.store.Keys())
		for range 3 {
			time.Sleep(24 * time.Hour)
			w.commit()
		}
		if left := len(w.store.Keys()); left > all/4 {
			t.Fatalf("%d of %d objects are left: the merged ones are still there", left, all)
		}
		nearer(time.Minute)
	})
}
