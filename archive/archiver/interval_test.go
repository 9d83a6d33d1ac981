package archiver

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestAnyIntervalWorksWithTheDefaultLevels(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{time.Minute, time.Hour, 48 * time.Hour} {
		t.Run(interval.String(), func(t *testing.T) {
			inWorld(t, func(w *world) {
				p := Policy{Segment: interval}.WithDefaults()
				testenv.Must(w.t, p.Validate())
				w.newTerm(p)
				time.Sleep(2 * time.Second)
				w.wantRestored(restore.Target{}, w.pos.TXID) // the first backup does not wait
				w.run(6*interval, interval*2/5)
				if n := w.eventCount(KindSegment); n != 5 {
					w.t.Errorf("%d segments for 5 batches of commits", n)
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
				testenv.Must(w.t, w.archiver.Status(testDB).Err)
			})
		})
	}
}

func TestSnapshotsDoNotWaitForTheInterval(t *testing.T) {
	t.Parallel()
	hourly := Policy{Segment: time.Hour}.WithDefaults()
	afterFirstCheck(t, "on request", func(w *world) {
		w.newTerm(hourly)
		w.commit()
		ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
		defer cancel()
		_, err := w.archiver.Snapshot(ctx, testDB)
		testenv.Must(w.t, err)
	})
	afterFirstCheck(t, "in an emptied archive", func(w *world) {
		for _, key := range w.store.Keys() {
			w.store.Corrupt(key, nil)
		}
		w.newTerm(hourly)
		time.Sleep(5 * time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

func TestNewPrimaryDoesNotRestartTheInterval(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		hourly := Policy{Segment: time.Hour}.WithDefaults()
		w.newTerm(hourly)
		time.Sleep(time.Minute)
		w.commit()
		for range 2 {
			time.Sleep(25 * time.Minute)
			w.newTerm(hourly)
		}
		time.Sleep(11 * time.Minute)
		inherited := w.pos.TXID
		w.wantRestored(restore.Target{}, inherited)

		w.commit() // waits for a whole interval again
		time.Sleep(59 * time.Minute)
		w.wantRestored(restore.Target{}, inherited)
	})
}
