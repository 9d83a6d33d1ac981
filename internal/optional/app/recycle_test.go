package app

import (
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The first run fails, and each later one exits about when it would count as healthy.
func TestWorkerThatRecyclesItselfIsRunningWithoutFailures(t *testing.T) {
	t.Parallel()
	failed := filepath.Join(t.TempDir(), "failed")
	f := newRestartFixture(t, func(c *config.Config) {
		c.ExecOn, c.ExecPrimary = config.ExecAlways, "mkdir '"+failed+"' 2>/dev/null && exit 1; sleep 1.05"
	})
	defer f.promote(t, 5)()
	testenv.Eventually(t, "a restarted worker is healthy without having to settle", func() bool {
		s, h := f.worker.state()
		healthyAtOnce := !h.since.IsZero() && h.since.Sub(s.Since) < settleTime
		return healthyAtOnce && f.WorkerStatus().State == api.ApplicationRunning
	})
	if s := f.WorkerStatus(); s.Failures != 0 || s.Error != "" {
		t.Errorf("status = %+v, want no failure", s)
	}
}
