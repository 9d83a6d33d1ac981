package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestUnreadableArchiveContinuesWithOneSnapshot(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*world){
		"idle":     func(*world) {},
		"a commit": (*world).commit,
		"a failed upload": func(w *world) {
			w.store.Inject(store.Fault{Kind: store.KindPut, Key: "app/*/0009/*", Err: errTest, Times: 1})
			time.Sleep(90 * time.Second)
		},
		"a failover during the upload": func(w *world) {
			time.Sleep(30 * time.Second)
			w.newTerm(testPolicy())
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.newTerm(testPolicy())
				w.commitAndArchive()
				intact := w.pos.TXID
				w.commitAndArchive()
				_, err := w.archiver.Snapshot(w.t.Context(), testDB)
				testenv.Must(w.t, err)
				w.stop()
				w.corruptSnapshot()
				before := w.eventCount(KindSnapshot)

				w.report = Report{Unreadable: true}
				w.wrap = func(s store.Store) store.Store { return slowSnapshots{s} }
				w.newTerm(testPolicy())
				w.mu.Lock()
				w.report = Report{} // only the recovering node knows, until its archiver reports
				w.mu.Unlock()
				then(w)
				testenv.Must(w.t, w.archiver.FlushVerified(w.t.Context(), testDB))
				w.wantRestored(restore.Target{}, w.pos.TXID)
				w.wantRestored(restore.Target{TXID: intact}, intact)

				time.Sleep(time.Minute)
				w.newTerm(testPolicy())
				w.commitAndArchive()
				time.Sleep(time.Hour)
				testenv.Must(w.t, w.archiver.Status(testDB).Err)
				if n := w.eventCount(KindSnapshot) - before; n != 1 {
					w.t.Errorf("%d new snapshots, want 1", n)
				}
			})
		})
	}
}
