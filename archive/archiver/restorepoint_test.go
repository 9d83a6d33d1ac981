package archiver

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// TestKeep checks that Archiver.Keep makes a transaction an exact restore point. Restores apply whole segments,
// so later commits must stay out of that transaction's segment, even if its upload is delayed. In one variant,
// a failover leaves the upload to the next primary.
func TestKeep(t *testing.T) {
	t.Parallel()
	for _, failover := range []bool{false, true} {
		inWorld(t, func(w *world) {
			t := w.t
			w.newTerm(testPolicy())
			w.commit()
			if err := w.archiver.Flush(t.Context(), testDB); err != nil {
				t.Fatal(err)
			}
			w.store.Inject(store.Fault{Kind: store.KindPut, Err: errTest})
			w.commit()
			w.commit()
			kept := w.pos.TXID
			if err := w.archiver.Keep(t.Context(), testDB, kept); err != nil {
				t.Fatal(err)
			}
			w.run(time.Minute, time.Second)
			if failover {
				w.newTerm(testPolicy())
			}
			w.store.Inject()
			time.Sleep(2 * retryLongest)
			w.wantRestored(restore.Target{TXID: kept}, kept)
			w.wantRestored(restore.Target{}, w.pos.TXID)
			if r := w.Report(testDB); r.Keep != 0 {
				t.Errorf("the cluster still knows of transaction %d", r.Keep)
			}

			w.allowReports(false)
			if err := w.archiver.Keep(t.Context(), testDB, w.pos.TXID); !errors.Is(err, errTest) {
				t.Errorf("with a cluster that can't be told: %v", err)
			}
			if err := w.archiver.Keep(t.Context(), "other", 1); !errors.Is(err, ErrUnknown) {
				t.Errorf("another database: %v", err)
			}
		})
	}
}
