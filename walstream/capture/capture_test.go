package capture_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
)

// long reports whether LSNODE_LONG enables the long tests.
func long() bool { return os.Getenv("LSNODE_LONG") != "" }

// scale chooses the size of a workload. It returns full in the long tier, normal in the extended tier, and half of
// normal by default.
func scale(normal, full int) int {
	return testenv.ByTier(normal/2, normal, full)
}

func newSeed(t testing.TB) int64 {
	return int64(testenv.Seed(t))
}

// A mixed workload is captured byte for byte under various SQLite settings.
func TestMixed(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, c := range []struct {
		name   string
		pragma string
		spec   appSpec
	}{
		{"plain", "", appSpec{}},
		{"own checkpoints", "", appSpec{Checkpoints: 7}},
		{"autocheckpoint 1", "", appSpec{Auto: 1}},
		{"no autocheckpoint", "", appSpec{Auto: -1}},
		{"full", "", appSpec{Sync: "FULL", Checkpoints: 20}},
		{"page size 512", "pragma page_size=512", appSpec{}},
		{"page size 65536", "pragma page_size=65536", appSpec{Checkpoints: 5}},
		{"incremental vacuum", "pragma auto_vacuum=2", appSpec{Checkpoints: 30}},
		{"auto_vacuum", "pragma auto_vacuum=1", appSpec{}},
		{"rests", "", appSpec{Checkpoints: 7, PauseMicros: 3000}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newFixture(t, newDatabase(t, c.pragma))
			w.start(func(cfg *capture.Config) {
				if c.name == "rests" {
					cfg.RestAfter = 500 * time.Microsecond
				}
			})
			c.spec.Path, c.spec.Workload, c.spec.Txns, c.spec.Seed = w.path, "mixed", scale(150, 2000), newSeed(t)
			if c.name == "rests" {
				c.spec.Txns = 0
			}
			wait := startApp(t, c.spec)
			// In the "rests" case, the application pauses between commits, and the Capture frees its resources
			// when it finds the database idle. Let the application run until that has happened ten times.
			if c.name == "rests" {
				testenv.Eventually(t, "it rests ten times", func() bool { return w.c.Stats().Rests >= 10 })
			}
			r := wait()
			w.finish(r.IDs)
			stats := w.c.Stats()
			t.Logf("%.0f/s, slowest checkpoint %v, %v, %d transactions, %+v", r.Rate, r.Slowest, r.Checkpoint, w.oracle.txns, stats)
		})
	}
}

// The application's FULL, RESTART and TRUNCATE checkpoints never report busy while capture runs.
func TestApplicationCheckpoints(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(nil)
	r := startApp(t, appSpec{Path: w.path, Workload: "small", Txns: scale(4000, 40000), Auto: -1, Checkpoints: 50, Seed: newSeed(t)})()
	w.finish(r.IDs)
	if len(r.Checkpoint) > 0 {
		t.Errorf("%d checkpoints were busy: %v", len(r.Checkpoint), r.Checkpoint)
	}
	t.Logf("slowest checkpoint %v, %.0f/s, %+v", r.Slowest, r.Rate, w.c.Stats())
}

// Three writers commit at full speed and never checkpoint. No commit may be missed, and the WAL must still
// restart repeatedly.
func TestSaturated(t *testing.T) {
	w := newFixture(t, newDatabase(t))
	w.start(func(c *capture.Config) { c.ForceFrames = 2000 })
	var waits []func() appResult
	for i := range 3 {
		waits = append(waits, startApp(t, appSpec{Path: w.path, Workload: "small", Auto: -1, Seed: int64(i), Writer: i + 1}))
	}
	restarts := uint64(scale(5, 50))
	testenv.Eventually(t, "the WAL restarts", func() bool { return w.c.Stats().Restarts >= restarts })
	var ids []int64
	rate := 0.0
	for _, wait := range waits {
		r := wait()
		ids = append(ids, r.IDs...)
		rate += r.Rate
	}
	t.Logf("%.0f/s, %+v", rate, w.c.Stats())
	w.finish(ids)
}

// A commit to an idle database is captured immediately, not at the next poll.
func TestIdleAtOnce(t *testing.T) {
	for _, sync := range []string{"NORMAL", "FULL"} {
		t.Run(sync, func(t *testing.T) {
			w := newFixture(t, newDatabase(t))
			w.start(func(c *capture.Config) { c.Poll = time.Hour })
			var ids []int64
			for i := range 10 {
				ids = append(ids, int64(i+1))
				shell(t, w.path, "pragma synchronous="+sync, fmt.Sprintf("insert into log values(%d)", i+1))
				// the poll interval is an hour, so this times out unless a notification wakes the capture
				w.awaitCaptured()
			}
			w.finish(ids)
		})
	}
}
