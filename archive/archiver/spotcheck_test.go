package archiver

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// checkDelay is enough time for the upload of a commit and the check that follows it.
const checkDelay = proveAfter + 2*time.Second

// afterFirstCheck runs a subtest in a world whose first snapshot has just passed its check. Nothing else reads the store.
func afterFirstCheck(t *testing.T, name string, test func(*world)) {
	t.Run(name, func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.newTerm(Policy{Compaction: []time.Duration{}, Test: -1}.WithDefaults())
			time.Sleep(checkDelay)
			w.wantProven(true)
			test(w)
		})
	})
}

func (w *world) wantProven(want bool) {
	w.t.Helper()
	if proven := w.archiver.Status(testDB).Proven; (proven == w.pos.TXID) != want {
		w.t.Fatalf("proven up to %d of %d; want the last commit proven: %t", proven, w.pos.TXID, want)
	}
}

func TestOrdinarySegmentsWaitForTheFullCheck(t *testing.T) {
	t.Parallel()
	afterFirstCheck(t, "intact", func(w *world) {
		for range 2 {
			lists, heads := w.requestCount(store.KindList), w.requestCount(store.KindHead)
			w.run(4*time.Minute, time.Minute)
			if n := w.requestCount(store.KindList) - lists; n != 0 {
				w.t.Errorf("%d listings, want 0", n)
			}
			if n := w.requestCount(store.KindHead) - heads; n != 8 {
				w.t.Errorf("%d HEAD requests for 4 segments, want 8", n)
			}
			w.wantProven(false)
			time.Sleep(time.Minute)
			w.wantProven(true)
		}
	})
	afterFirstCheck(t, "lost segment", func(w *world) {
		w.run(time.Minute, time.Minute)
		w.store.Corrupt(w.archiver.Newest(), nil)
		w.run(4*time.Minute, time.Minute)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

func TestSpotCheckStartsTheRepair(t *testing.T) {
	t.Parallel()
	snapshot := func(w *world) string { return w.archiver.Newest() }
	manifest := func(w *world) string { return layout.EpochFolder(testDB, w.epoch, false).Manifest() }
	for name, damage := range map[string]func(*world){
		"deleted snapshot": func(w *world) { w.store.Corrupt(snapshot(w), nil) },
		"emptied snapshot": func(w *world) { w.store.Corrupt(snapshot(w), []byte{}) },
		"zeroed snapshot":  func(w *world) { w.store.Corrupt(snapshot(w), make([]byte, w.stat(snapshot(w)).Size)) },
		"altered page":     func(w *world) { w.corruptSnapshot() },
		"deleted manifest": func(w *world) { w.store.Corrupt(manifest(w), nil) },
		"zeroed manifest":  func(w *world) { w.store.Corrupt(manifest(w), make([]byte, w.stat(manifest(w)).Size)) },
	} {
		afterFirstCheck(t, name, func(w *world) {
			damage(w)
			w.commit()
			time.Sleep(checkDelay)
			w.wantRestored(restore.Target{}, w.pos.TXID)
		})
	}
}

func TestFullCheckReadsOverwrittenSnapshot(t *testing.T) {
	t.Parallel()
	afterFirstCheck(t, "without a spot check", func(w *world) {
		time.Sleep(proveRest)
		w.corruptSnapshot()
		w.commit()
		time.Sleep(checkDelay)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
	afterFirstCheck(t, "after restarts", func(w *world) {
		time.Sleep(time.Minute)
		w.corruptSnapshot()
		for range 2 { // the first term stays idle, and must pass the tag on
			w.newTerm(Policy{Compaction: []time.Duration{}, Test: -1}.WithDefaults())
			time.Sleep(2 * time.Hour)
		}
		w.commit()
		time.Sleep(checkDelay)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
	afterFirstCheck(t, "after a failed read", func(w *world) {
		w.store.Inject(store.Fault{Kind: store.KindGet, Key: w.corruptSnapshot(), Err: errTest, Times: 1})
		w.commit()
		time.Sleep(checkDelay + 5*time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
	afterFirstCheck(t, "until the repair", func(w *world) {
		w.corruptSnapshot()
		w.store.Inject(store.Fault{Kind: store.KindPut, Key: "*/*/0009/*", Delay: time.Minute})
		w.commit()
		time.Sleep(checkDelay)
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		if err := w.archiver.Verify(ctx, testDB); !Unusable(err) {
			w.t.Errorf("Verify returned %v during the repair, want the damage", err)
		}
		testenv.Must(w.t, w.archiver.Verify(w.t.Context(), testDB))
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
	afterFirstCheck(t, "with intact content", func(w *world) {
		w.archiver.update(w.archiver.Database(testDB), func(p *planner, _ time.Time) {
			p.snapshotTag += " before a copy onto itself"
		})
		for range 2 {
			time.Sleep(proveRest)
			w.commit()
			time.Sleep(checkDelay)
			w.wantProven(true)
		}
		w.wantIntact(1)
	})
}

func TestRestartDoesNotReadAnUnchangedSnapshot(t *testing.T) {
	t.Parallel()
	afterFirstCheck(t, "one commit", func(w *world) {
		snapshot := w.archiver.Newest()
		time.Sleep(time.Minute)
		w.newTerm(Policy{Compaction: []time.Duration{}, Test: -1}.WithDefaults())
		time.Sleep(time.Minute) // the first check opens every object
		w.store.Inject(store.Fault{Kind: store.KindGet, Key: snapshot, Err: errTest})
		w.commit()
		time.Sleep(checkDelay)
		w.wantProven(true)
	})
}

func TestFullCheckFollowsSoon(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(*world){
		"archived sync": func(w *world) {
			w.commit()
			testenv.Must(w.t, w.archiver.FlushVerified(w.t.Context(), testDB))
		},
		"archived sync during a check": func(w *world) {
			w.run(time.Minute, time.Minute)
			w.store.Inject(store.Fault{Kind: store.KindHead, Delay: 2 * time.Second, Times: 1})
			time.Sleep(proveRest - time.Minute)
			w.commit()
			testenv.Must(w.t, w.archiver.FlushVerified(w.t.Context(), testDB))
		},
		"snapshot": func(w *world) {
			w.commit()
			_, err := w.archiver.Snapshot(w.t.Context(), testDB)
			testenv.Must(w.t, err)
		},
		"first segment of an epoch": func(w *world) {
			w.newTerm(testPolicy())
			time.Sleep(checkDelay)
			w.commit()
		},
		"failed spot check": func(w *world) {
			w.store.Inject(store.Fault{Kind: store.KindHead, Err: errTest, Times: 1})
			w.commit()
		},
	} {
		afterFirstCheck(t, name, func(w *world) {
			act(w)
			time.Sleep(checkDelay)
			w.wantProven(true)
		})
	}
}

func TestVerifyTellsDamageFromATimeout(t *testing.T) {
	t.Parallel()
	for name, damaged := range map[string]bool{"slow": false, "damaged, then slow": true} {
		afterFirstCheck(t, name, func(w *world) {
			hang := func() { w.store.Inject(store.Fault{Delay: time.Hour}) }
			if damaged {
				w.store.Corrupt(w.archiver.Newest(), nil)
				time.AfterFunc(recheckFirst/2, hang)
			} else {
				hang()
			}
			ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
			defer cancel()
			if err := w.archiver.Verify(ctx, testDB); err == nil || Unusable(err) != damaged {
				w.t.Errorf("Verify() = %v, want an error that reports damage: %t", err, damaged)
			}
		})
	}
}

func TestVerifyWaitsForTheRepairOfADamagedPage(t *testing.T) {
	t.Parallel()
	afterFirstCheck(t, "slow snapshot", func(w *world) {
		w.corruptSnapshot()
		w.store.Inject(store.Fault{Kind: store.KindPut, Delay: 5 * time.Second})
		if _, err := w.archiver.Test(w.t.Context(), testDB); !Unusable(err) {
			w.t.Fatalf("the test restore returned %v, want the damage", err)
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		if err := w.archiver.Verify(ctx, testDB); !Unusable(err) {
			w.t.Errorf("Verify returned %v during the repair, want the damage", err)
		}
		testenv.Must(w.t, w.archiver.Verify(w.t.Context(), testDB))
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}
