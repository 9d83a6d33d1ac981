package app

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// promote runs the job worker as in a term with the given epoch. The returned function ends the term.
func (f *restartFixture) promote(t *testing.T, epoch uint64) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); f.runWorker(ctx, epoch) }()
	testenv.Eventually(t, "the term begins", func() bool {
		f.worker.mu.Lock()
		defer f.worker.mu.Unlock()
		return f.worker.facts.epoch == epoch
	})
	return func() { cancel(); <-done }
}

func withWorker(c *config.Config) { c.ExecOn, c.ExecPrimary = config.ExecAlways, "exec sleep 1000" }

func (f *restartFixture) awaitWorker(t *testing.T) (pid int) {
	t.Helper()
	testenv.Eventually(t, "the job worker starts", func() bool { pid = f.WorkerStatus().PID; return pid != 0 })
	return pid
}

func TestWorkerFollowsTheTerm(t *testing.T) {
	t.Parallel()
	f := newRestartFixture(t, withWorker)
	checkStopped := func(when string) {
		t.Helper()
		if s := f.WorkerStatus(); s.State != api.ApplicationStopped {
			t.Fatalf("%s: %+v", when, s)
		}
	}
	checkStopped("on a follower")
	end := f.promote(t, 5)
	first := f.awaitWorker(t)
	if err := f.HaltJobs(t.Context(), 5, time.Minute, f.Config.StopTimeout()); err != nil {
		t.Fatal(err)
	}
	f.updateWorker(nil) // as after a health check
	checkStopped("during a switchover")
	f.Resume()
	if f.awaitWorker(t) == first {
		t.Error("the switchover did not stop the process")
	}
	if err := f.HaltJobs(t.Context(), 5, time.Minute, f.Config.StopTimeout()); err != nil {
		t.Fatal(err)
	}
	end()
	end = f.promote(t, 7) // The completed switchover must not affect a later term.
	f.awaitWorker(t)
	end()
	f.Resume()
	checkStopped("after the term")
}

// The job worker stays stopped while the new application is not healthy, because its migrations may not have run.
func TestWorkerWaitsForTheApplication(t *testing.T) {
	t.Parallel()
	f := newRestartFixture(t, withWorker)
	defer f.promote(t, 5)()
	f.awaitWorker(t)
	f.onDrain = func() {
		if s := f.WorkerStatus(); s.PID != 0 {
			t.Errorf("the old job worker outlives the application: %+v", s)
		}
	}
	f.status.Store(http.StatusServiceUnavailable)
	f.restart(time.Minute, func() error { return context.Canceled })
	if s := f.WorkerStatus(); s.State != api.ApplicationStarting || s.PID != 0 || !strings.Contains(s.Error, "waiting") {
		t.Errorf("while the application is unhealthy: %+v", s)
	}
	f.worker.mu.Lock()
	f.worker.waiting = f.worker.waiting.Add(-workerPatience)
	f.worker.mu.Unlock()
	want := func(when string, state api.ApplicationState) {
		t.Helper()
		if _, announced := parseAnnouncement(f.announcement()); announced != state {
			t.Errorf("%s, the job worker is %s, want %s", when, announced, state)
		}
	}
	want("after a long wait", api.ApplicationFailing)
	_, end := f.BeginOnce()
	want("during a migration", api.ApplicationStarting)
	end()
	want("after a migration", api.ApplicationStarting)
	f.status.Store(http.StatusOK)
	f.awaitWorker(t)
}

// A restart adds, replaces and removes the job worker, and fails if the new job worker does.
func TestRestartDeploysTheWorker(t *testing.T) {
	t.Parallel()
	f := newRestartFixture(t, func(c *config.Config) { c.ExecOn = config.ExecAlways })
	defer f.promote(t, 5)()
	f.next.ExecPrimary = "echo no such queue; exit 4"
	if r := f.restart(time.Minute, never); !strings.Contains(r.Error, "job worker exited with status 4") || r.Output != "no such queue\n" {
		t.Errorf("%+v", r)
	}
	testenv.Eventually(t, "the job worker is retried", func() bool { return f.WorkerStatus().Failures > 1 })
	if s := f.Status(); s.State != api.ApplicationRunning {
		t.Errorf("the application is %+v", s)
	}
	f.next.ExecPrimary = ""
	f.restart(time.Minute, func() error { return context.Canceled })
	if s, _ := f.worker.child.State(); s.Wanted || f.WorkerStatus() != nil {
		t.Errorf("the removed job worker is %+v", s)
	}
}

// The stop timeout lets a job finish, but does not outlast the lease.
func TestWorkerStopTimeout(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, timeout time.Duration, job string) (f *restartFixture, end func(), finished func() bool) {
		dir := t.TempDir()
		exists := func(name string) func() bool {
			return func() bool { _, err := os.Stat(filepath.Join(dir, name)); return err == nil }
		}
		f = newRestartFixture(t, withWorker, func(c *config.Config) {
			c.ExecDir, c.ExecStopTimeout = dir, timeout
			c.ExecPrimary = "trap 'sleep " + job + " && touch finished; exit' TERM; touch ready; while :; do sleep 0.05; done"
		})
		end = f.promote(t, 5)
		testenv.Eventually(t, "the job starts", exists("ready"))
		return f, end, exists("finished")
	}
	for _, c := range []struct {
		name, job           string
		timeout             time.Duration
		leaseLost, finishes bool
	}{{"short", "4", time.Millisecond, false, false}, {"long", "0.1", time.Hour, false, true}, {"failover", "30", time.Hour, true, false}} {
		t.Run(c.name, func(t *testing.T) {
			f, end, finished := start(t, c.timeout, c.job)
			defer end()
			if c.leaseLost {
				end()
			}
			if err := f.HaltJobs(t.Context(), 5, time.Minute, f.Config.StopTimeout()); err != nil || finished() != c.finishes {
				t.Errorf("finished %t, error %v", finished(), err)
			}
		})
	}
}

func TestDeployGivesAJobTheLongDefaultOnlyWhileTheApplicationServes(t *testing.T) {
	t.Parallel()
	f := newRestartFixture(t, withWorker)
	if got, want := f.jobTimeInDeploy(), f.Config.LongStopTimeout(); got != want {
		t.Errorf("beside a healthy application, a job gets %s, want %s", got, want)
	}
	testenv.Must(t, f.child.Halt(t.Context()))
	if got, want := f.jobTimeInDeploy(), f.Config.StopTimeout(); got != want {
		t.Errorf("while the site is down, a job gets %s, want %s", got, want)
	}
}
