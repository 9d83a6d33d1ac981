package archiver

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// TestGoesOnWithACopy checks that archiving continues after the archive was copied to another store by a
// tool that drops object metadata.
func TestGoesOnWithACopy(t *testing.T) {
	t.Parallel()
	// Run the scenario twice: once with the archiving progress saved in the Raft state, and once without.
	for _, forgotten := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.newTerm(testPolicy())
			w.run(2*time.Minute, time.Second)
			w.stop()
			before := w.pos.TXID
			moved := store.NewMemory(nil)
			for _, key := range w.store.Keys() {
				r, _, err := w.store.Get(w.t.Context(), key, 0, -1)
				if err != nil {
					w.t.Fatal(err)
				}
				b, err := io.ReadAll(r)
				if err := errors.Join(err, r.Close(), moved.Put(w.t.Context(), key, store.Bytes(b), nil)); err != nil {
					w.t.Fatal(err)
				}
			}
			w.store = moved
			if forgotten {
				w.report = Report{}
			}
			w.newTerm(testPolicy())
			w.run(time.Minute, time.Second)
			if _, err := w.archiver.Snapshot(w.t.Context(), testDB); err != nil {
				w.t.Error(err)
			}
			if n := w.eventCount(KindError); n != 0 {
				w.t.Errorf("%d errors", n)
			}
			w.wantRestored(restore.Target{}, w.pos.TXID)
			if !forgotten {
				// Let the restore stop slightly short of the old primary's last transaction. The new primary
				// starts from saved progress, which may be stale, so it may upload that transaction again. The
				// transaction can then lie in the middle of a segment, where a restore cannot stop.
				if got, err := w.restored(restore.Target{TXID: before, Before: true}); err != nil || got == 0 || got+20 < before {
					w.t.Errorf("restored to %d of %d, %v", got, before, err)
				}
			}
		})
	}
}
