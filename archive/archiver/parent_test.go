package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

func TestGapAtStartOfTermKeepsEarlierRestorePoints(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(4*time.Second, 2*time.Second)
		then, before := time.Now(), w.pos.TXID
		time.Sleep(time.Minute)
		w.commit()
		time.Sleep(time.Minute)
		w.store.Inject(store.Fault{Err: errTest})
		w.newTerm(testPolicy())
		w.run(time.Minute, 100*time.Millisecond)
		if _, err := w.log.Trim(func(string) walstream.Position { return walstream.Position{} }, 1); err != nil ||
			w.log.First(testDB).TXID <= before+1 {
			w.t.Fatalf("the log begins at %v: %v", w.log.First(testDB), err)
		}
		w.store.Inject()
		time.Sleep(2 * retryLongest)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		w.wantRestored(restore.Target{Time: then}, before)
		w.wantRestored(restore.Target{TXID: before + 1}, before+1)
	})
}
