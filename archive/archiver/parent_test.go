package archiver

import (
	"errors"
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

func TestSearchForTheParentReportsAbandonedCommits(t *testing.T) {
	inWorld(t, func(w *world) {
		a, d := w.idleArchiver() // epoch 2 ends with transaction 2
		for name, c := range map[string]struct {
			epoch    walstream.Epoch
			start    walstream.TXID
			statErr  error
			reported walstream.Epoch
		}{
			"archive is ahead":       {3, 1, nil, 2},
			"own epoch":              {2, 1, nil, 0},
			"reset lost nothing":     {200, 2, nil, 0},
			"segment cannot be read": {200, 2, errTest, 0},
		} {
			var reported walstream.Epoch
			a.cfg.Epoch, a.cfg.OnAbandoned = c.epoch, func(_ string, e walstream.Epoch) { reported = e }
			a.cfg.Start = func(string) walstream.Position { return walstream.Position{TXID: c.start} }
			w.store.Inject(store.Fault{Kind: store.KindHead, Err: c.statErr})
			_, err := a.findEndInFolder(w.t.Context(), w.store, d, 2, Report{})
			if reported != c.reported || !errors.Is(err, c.statErr) {
				w.t.Errorf("%s: reported epoch %d, error: %v", name, reported, err)
			}
		}
	})
}

func TestDatabaseCreatedAgainAfterAResetReportsAbandonedCommits(t *testing.T) {
	inWorld(t, func(w *world) {
		a, d := w.idleArchiver()
		a.cfg.Start = func(string) walstream.Position { return walstream.Position{} }
		for name, c := range map[string]struct {
			epoch     walstream.Epoch
			confirmed walstream.TXID
			want      bool
		}{
			"after a reset":          {200, 0, true},
			"the log has its commit": {200, 2, false},
			"without a reset":        {3, 0, false},
		} {
			reported := false
			a.cfg.Epoch, a.cfg.OnAbandoned = c.epoch, func(string, walstream.Epoch) { reported = true }
			if a.reportAbandoned(d, 2, 2, c.confirmed); reported != c.want {
				w.t.Errorf("%s: reported = %v, want %v", name, reported, c.want)
			}
		}
	})
}
