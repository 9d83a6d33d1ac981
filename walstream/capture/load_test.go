package capture_test

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
)

// During a bulk load (a run of large commits), the Capture holds SQLite's checkpoint lock, so other processes
// cannot checkpoint. They can checkpoint again once the load ends.
func TestLoad(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	wait := startApp(t, appSpec{Path: w.path, Workload: "large", PauseMicros: 5000, Seed: newSeed(t)})
	testenv.Eventually(t, "checkpoints are left to lsnode", w.db.HoldsCheckpoints)
	r := wait()
	w.awaitCaptured()
	testenv.Eventually(t, "a checkpoint of somebody else succeeds", func() bool {
		return strings.HasPrefix(shell(t, w.path, "pragma wal_checkpoint(truncate)"), "0|")
	})
	t.Logf("%.0f/s, %+v", r.Rate, w.c.Stats())
	w.finish(r.IDs)
}

// During a bulk load, a Capture holds SQLite's checkpoint lock so that the application cannot checkpoint. If
// the Capture is stopped in the middle of the load, it must release that lock.
func TestLoadOutlastsCapture(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	wait := startApp(t, appSpec{Path: w.path, Workload: "large", PauseMicros: 5000, Seed: newSeed(t)})
	testenv.Eventually(t, "checkpoints are left to lsnode", w.db.HoldsCheckpoints)
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	if w.db.HoldsCheckpoints() {
		t.Error("nobody else can checkpoint")
	}
	r := wait()
	w.start(nil)
	w.finish(r.IDs)
}

// The function capture.Uncaptured counts the commits that have not been shipped yet. It must not fail while an
// application repeatedly truncates the WAL.
func TestCountWhileTruncated(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	w.awaitCaptured()
	if err := w.stop(); err != nil {
		t.Fatal(err)
	}
	wait := startApp(t, appSpec{Path: w.path, Workload: "small", Txns: 400, Checkpoints: 1, Seed: newSeed(t)})
	done := make(chan appResult, 1)
	go func() { done <- wait() }()
	for n := 0; ; n++ {
		select {
		case <-done:
			if n == 0 {
				t.Error("nothing was counted")
			}
			return
		default:
		}
		if _, _, err := capture.Uncaptured(t.Context(), w.db, w.c.Place(), w.table); err != nil {
			t.Errorf("after %d counts: %v", n, err)
			<-done
			return
		}
	}
}
