package archiver

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// togglePageSize logs a transaction that rewrites the database with the other of two page sizes.
func (w *world) togglePageSize() {
	w.content.Lock()
	w.pageSize = 3*testPageSize - w.pageSize
	w.content.Unlock()
	w.write(1, w.count)
}

func TestEveryFlushStaysRestorableAcrossPageSizes(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"within a term":           "resize flush commit flush resize flush",
		"at a restart":            "restart resize flush restart resize flush",
		"after a backlog":         "commit restart flush resize commit flush",
		"there, restart and back": "commit restart flush resize flush restart commit flush restart resize flush",
		"back to the manifest's":  "resize flush commit flush restart resize flush",
		"twice within a backlog":  "commit resize commit resize commit restart flush",
		"registered again":        "resize flush reopen resize flush reopen commit flush",
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				var points []walstream.TXID
				steps := map[string]func(){
					"commit":  w.commit,
					"resize":  w.togglePageSize,
					"restart": func() { w.newTerm(testPolicy()); synctest.Wait() },
					"reopen":  func() { w.stop(); w.start(testPolicy()); synctest.Wait() },
					"flush": func() {
						testenv.Must(w.t, w.archiver.FlushVerified(w.t.Context(), testDB))
						w.wantRestored(restore.Target{}, w.pos.TXID)
						points = append(points, w.pos.TXID)
						synctest.Wait()
					},
				}
				for step := range strings.FieldsSeq("restart commit flush commit flush " + script + " commit flush") {
					steps[step]()
				}
				time.Sleep(10 * time.Minute) // for compactions and checks
				for _, txid := range points {
					w.wantRestored(restore.Target{TXID: txid}, txid)
				}
				checked, err := restore.NewSource(w.store, testDB).Check(w.t.Context(), 1, nil)
				testenv.Must(w.t, err)
				if n := w.eventCount(KindError); n > 0 || len(checked.Problems) > 0 {
					w.t.Errorf("%d errors, and the problems %v", n, checked.Problems)
				}
				if n, most := w.eventCount(KindSnapshot), 1+strings.Count(script, "resize"); n > most {
					w.t.Errorf("%d snapshots, want at most %d", n, most)
				}
			})
		})
	}
}

func TestStateBeforeANewPageSizeIsARestorePoint(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.idleArchiver()
		w.commit()
		before := w.pos.TXID
		w.togglePageSize()
		w.newTerm(testPolicy())
		w.commitAndArchive()
		w.wantRestored(restore.Target{TXID: before}, before)
		w.wantRestored(restore.Target{}, w.pos.TXID)

		f, err := restore.NewSource(w.store, testDB).Folder(w.t.Context(), w.epoch)
		testenv.Must(w.t, err)
		if size := f.Manifest.PageSize; size != 0 {
			w.t.Errorf("the manifest names the page size %d, so released versions reject the other one", size)
		}
	})
}

func TestStreamedTransactionChangesThePageSize(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	inWorld(t, func(w *world) {
		w.idleArchiver()
		w.pageSize = 64 << 10
		w.write(1, largeTxn/w.pageSize+1)
		w.newTerm(testPolicy())
		testenv.Must(w.t, w.archiver.Flush(w.t.Context(), testDB))
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

func TestUnreadablePageSizeDoesNotStopUploads(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]store.Fault{
		"denied":       {Err: store.ErrDenied},
		"damaged":      {Err: store.ErrDamaged},
		"cold storage": {Err: store.ErrOffline},
		"server error": {Err: errTest},
		"no response":  {Delay: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.idleArchiver()
				fault.Kind, fault.Key = store.KindGet, "app/*2/000?/*"
				w.store.Inject(fault)
				w.togglePageSize()
				w.newTerm(testPolicy())
				w.commit()
				ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
				defer cancel()
				testenv.Must(w.t, w.archiver.Flush(ctx, testDB))
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}

func TestRewriteWithTheSamePageSizeNeedsNoSnapshot(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]store.Fault{
		"a fast store":     {},
		"a slow store":     {Delay: 12 * time.Second},
		"slow downloads":   {Kind: store.KindGet, Delay: 12 * time.Second},
		"a slow listing":   {Kind: store.KindList, Delay: 2 * time.Minute},
		"a failed listing": {Kind: store.KindList, Key: "app/*2/", Err: errTest, Times: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.idleArchiver()
				w.store.Inject(fault)
				w.write(1, w.count)
				w.newTerm(testPolicy())
				time.Sleep(time.Hour)
				w.wantRestored(restore.Target{}, w.pos.TXID)
				if n := w.eventCount(KindSnapshot); n != 1 {
					w.t.Errorf("%d snapshots, want only the first", n)
				}
			})
		})
	}
}
