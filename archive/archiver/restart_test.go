package archiver

import (
	"fmt"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Every run is shorter than the snapshot interval and the grace period.
func TestPeriodicJobsSurviveShortRuns(t *testing.T) {
	t.Parallel()
	for _, volume := range []bool{true, false} {
		t.Run(fmt.Sprint("volume=", volume), func(t *testing.T) {
			inWorld(t, func(w *world) {
				first := w.epoch + 1
				for range 16 {
					if !volume {
						w.report = Report{}
					}
					w.newTerm(expiryPolicy(20 * time.Minute))
					w.run(25*time.Second, 25*time.Second)
					w.stop()
					time.Sleep(4 * time.Minute)
				}
				if n := w.eventCount(KindSnapshot); n != 6 || w.eventCount(KindTest) == 0 || w.objects(first) > 0 {
					w.t.Errorf("%d snapshots, want 6; %d test restores; objects:\n%s", n, w.eventCount(KindTest), w.keys())
				}
				w.wantRestored(restore.Target{Time: time.Now().Add(-20 * time.Minute)}, w.pos.TXID-4)
			})
		})
	}
}

func TestHistoryOfIdleDatabaseExpires(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			inWorld(t, func(w *world) {
				p := expiryPolicy(time.Hour)
				w.newTerm(p)
				w.run(3*time.Minute, time.Minute)
				if restart {
					w.newTerm(p)
				}
				erased := restore.Target{TXID: w.pos.TXID - 1}
				time.Sleep(p.Retention)
				w.wantRestored(erased, erased.TXID)
				time.Sleep(p.Snapshot + 5*time.Minute)
				if _, err := w.restored(erased); err == nil {
					w.t.Errorf("the history has not expired:\n%s", w.keys())
				}
				w.wantRestored(restore.Target{Time: time.Now().Add(-p.Retention)}, w.pos.TXID)
			})
		})
	}
}

// image returns a function that resets the stopped node to its current state, except for its epoch.
func (w *world) image() (reset func()) {
	pos, count, report := w.pos, w.count, w.Report(testDB)
	return func() {
		if err := w.log.Void(testDB, pos); err != nil {
			w.t.Fatal(err)
		}
		w.pos, w.count, w.report, w.pages = pos, count, report, maps.Clone(w.history[pos.TXID])
	}
}

// Even without a new commit, a restore must return the image's state, and a restore by time the abandoned one.
func TestResetToImageReplacesArchivedHistory(t *testing.T) {
	t.Parallel()
	for restarts := range 3 {
		t.Run(fmt.Sprint("restarts=", restarts), func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.newTerm(testPolicy())
				w.run(2*time.Minute, time.Minute)
				reset := w.image()
				w.run(2*time.Minute, time.Minute)
				for range restarts {
					w.newTerm(testPolicy())
					w.run(time.Minute, time.Minute)
				}
				w.stop()
				abandoned := w.pos.TXID
				reset()
				imaged := w.times[w.pos.TXID]
				w.times[w.pos.TXID] = now() // a node dates the snapshot of an idle database by its epoch record
				w.newTerm(testPolicy())
				if err := w.archiver.FlushVerified(w.t.Context(), testDB); err != nil {
					w.t.Fatal(err)
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
				w.wantRestored(restore.Target{Time: time.Now()}, w.pos.TXID)
				w.wantRestored(restore.Target{Time: imaged}, w.pos.TXID)
				for txid := w.pos.TXID + 1; txid <= abandoned; txid++ {
					w.wantRestored(restore.Target{Time: w.times[txid].Add(time.Millisecond)}, txid)
				}
			})
		})
	}
}

func TestCheckComparesChecksums(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(time.Minute, time.Minute)
		reset := w.image()
		w.run(time.Minute, time.Minute)
		w.stop()
		reset()
		w.commit() // the same TXID as in the archive
		w.store.Inject(store.Fault{Kind: store.KindPut, Err: errTest})
		w.newTerm(testPolicy())
		if err := w.archiver.verify(w.t.Context(), testDB, w.pos.TXID); !Unusable(err) {
			w.t.Errorf("check of another timeline: %v", err)
		}
	})
}

func TestArchiveThatIsTakenBackKeepsItsRestorePoints(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(3*time.Minute, time.Minute)
		w.stop()
		point := w.pos.TXID - 1
		// The other cluster starts with a snapshot of the same state.
		other := New(Config{Log: w.log, Node: w, Epoch: 1_000_001, Dir: w.dir, Policy: testPolicy(),
			Start: func(string) walstream.Position { return w.pos }, Logger: slog.New(slog.DiscardHandler)})
		if err := other.uploadBase(w.t.Context(), w.termStore, other.Database(testDB)); err != nil {
			w.t.Fatal(err)
		}
		w.epoch = 2_000_000
		w.newTerm(testPolicy())
		time.Sleep(time.Minute)
		w.wantRestored(restore.Target{TXID: point}, point)
		w.run(time.Minute, time.Minute)
		w.wantRestored(restore.Target{TXID: point}, point)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

func TestResetWithoutParentKeepsPointsBeforeImage(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(3*time.Minute, time.Minute)
		point, reset := w.pos.TXID-1, w.image()
		w.run(2*time.Minute, time.Minute)
		w.stop()
		reset()
		// The next primary finds no archived position in its log, and starts with a snapshot.
		next := New(Config{Log: w.log, Node: w, Epoch: 104, Dir: w.dir, Policy: testPolicy(),
			Start: func(string) walstream.Position { return w.pos }, Logger: slog.New(slog.DiscardHandler)})
		if err := next.uploadBase(w.t.Context(), w.termStore, next.Database(testDB)); err != nil {
			w.t.Fatal(err)
		}
		w.wantRestored(restore.Target{Time: w.times[point].Add(time.Millisecond)}, point)
	})
}

// A reset cluster repeats an epoch number until it sees the archive, and can pass the abandoned TXIDs in that time.
func TestResetThatOvertakesAbandonedHistoryKeepsItRestorable(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(2*time.Minute, time.Minute)
		reset := w.image()
		w.run(2*time.Minute, time.Minute)
		w.stop()
		abandoned, at := w.pos.TXID, time.Now()
		reset()
		time.Sleep(time.Minute)
		for w.pos.TXID <= abandoned {
			w.commit()
		}
		w.epoch += 100
		w.newTerm(testPolicy())
		if err := w.archiver.FlushVerified(w.t.Context(), testDB); err != nil {
			w.t.Fatal(err)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
		plan, err := restore.NewSource(w.termStore, testDB).Plan(w.t.Context(), restore.Target{Time: at})
		if err != nil || plan.TXID != abandoned || !plan.Abandoned {
			w.t.Errorf("plan = %+v, %v; want abandoned transaction %d", plan, err, abandoned)
		}
	})
}

// The only shared position lies between segments that are older than the log and segments that were abandoned.
func TestResetWithShortLogFindsParent(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		archive := func(commits int) {
			for range commits {
				w.commit()
				if err := w.archiver.FlushVerified(w.t.Context(), testDB); err != nil {
					w.t.Fatal(err)
				}
			}
		}
		archive(10)
		point, reset := w.pos.TXID-1, w.image()
		archive(2)
		w.stop()
		reset()
		w.report = Report{}
		if err := w.log.Base(&walstream.Header{Database: testDB, Kind: walstream.KindBase, PageSize: testPageSize,
			PageCount: w.count, Post: w.pos, Time: now()}); err != nil {
			w.t.Fatal(err)
		}
		w.newTerm(testPolicy())
		archive(1)
		w.wantRestored(restore.Target{TXID: point}, point)
	})
}
