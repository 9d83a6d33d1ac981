package archiver

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

// TestReset checks that a store that was emptied is restorable as soon as Reset returns, and that archiving
// continues without errors.
func TestReset(t *testing.T) {
	t.Parallel()
	for _, encrypted := range []bool{false, true} {
		keys := newKey(t).keys(t)
		inWorld(t, func(w *world) {
			if encrypted {
				w.sealKeys = keys
			}
			for range 2 { // archive in two epochs, so that the second epoch's folder depends on the first
				w.newTerm(testPolicy())
				w.run(5*time.Second, time.Second)
			}
			err := w.archiver.Reset(context.Background(), func(ctx context.Context) error {
				return w.store.Delete(ctx, w.store.Keys()...)
			})
			if err != nil {
				t.Fatal(err)
			}
			w.wantRestored(restore.Target{}, w.pos.TXID)
			w.run(time.Minute, 5*time.Second)
			time.Sleep(2 * time.Second)
			w.wantRestored(restore.Target{}, w.pos.TXID)
			if n := w.eventCount(KindError); n > 0 {
				t.Errorf("encrypted %v: %d errors", encrypted, n)
			}
		})
	}
}
