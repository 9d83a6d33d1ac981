package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Child processes cannot run in virtual time, so the test reports the state of the target's application.
func TestSwitchoverAwaitsTheApplication(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t, Config{}, Config{})
		var status atomic.Pointer[app.Candidate]
		report := func(state api.ApplicationState, failures int, unproven bool) {
			status.Store(&app.Candidate{Application: api.Application{State: state, Failures: failures}, Unproven: unproven})
		}
		for _, h := range hosts {
			h.node().cluster.Server.Handle("app.status", func(context.Context, string, []byte) (any, error) { return status.Load(), nil })
		}
		// begin returns once the role has moved. finish checks the request's result.
		begin := func(asked, to *lifeHost) (finish func(within time.Duration, want string)) {
			var err error
			n := asked.node()
			ended := l.background(func(ctx context.Context) { err = n.Switchover(ctx, to.cfg.Name) })
			l.await("the new primary", func() bool { return l.primary == to })
			if l.pass(time.Second); ended() {
				l.fail("the switchover has not waited for %+v: %v", status.Load(), err)
			}
			return func(within time.Duration, want string) {
				t.Helper()
				switch moved := "has moved to " + to.cfg.Name; {
				case !l.catch(within, ended):
					l.fail("the switchover still waits for %+v", status.Load())
				case want == "" && err == nil:
				case want == "", err == nil, errors.Is(err, context.DeadlineExceeded),
					!strings.Contains(err.Error(), moved), !strings.Contains(err.Error(), want):
					l.fail("Switchover() = %v, want %q", err, want)
				}
			}
		}

		report(api.ApplicationRunning, 0, true) // the process that the promotion restarts
		finish := begin(hosts[0], hosts[1])
		report(api.ApplicationRunning, 0, false)
		finish(time.Second, "")

		report(api.ApplicationFailing, 9, false) // in an earlier term
		finish = begin(hosts[0], hosts[0])
		report(api.ApplicationFailing, 15, false)
		finish(time.Second, "it is failing")

		report(api.ApplicationStopped, 0, false)
		begin(hosts[2], hosts[1])(l.patience(), "time is up")
		if l.checkCalm(time.Second); l.primary != hosts[1] {
			l.fail("the role has moved back to %s", l.primary)
		}

		finish = begin(hosts[1], hosts[0])
		n := hosts[0].node()
		l.background(func(ctx context.Context) { _ = n.cluster.Switchover(ctx, "n3") }) // finish checks the outcome
		finish(5*time.Second, "n3 has taken over")

		finish = begin(hosts[2], hosts[0])
		hosts[2].terminate()
		finish(time.Second, "n3 is stopping")
		l.repair()

		hosts[0].terminate()
		if !l.catch(5*time.Second, func() bool { return hosts[0].process == nil }) {
			l.fail("the primary's shutdown waits for its successor's application")
		}
	})
}

// The job outlasts the default of --exec-stop-timeout. The application restarts at a promotion, and has no health check.
func TestSwitchoverWaitsForTheJobAndForTheRestartedApplication(t *testing.T) {
	testenv.Extended(t, "runs a job of six seconds")
	t.Parallel()
	dir := t.TempDir()
	exists := func(name string) bool { _, err := os.Stat(filepath.Join(dir, name)); return err == nil }
	w := newTrio(t, func(c *Config) {
		c.Proxies, c.ExecDir, c.Exec, c.ExecRestart = nil, dir, "exec sleep 600", config.RestartPromote
		if c.Name == "n1" {
			c.ExecPrimary = `trap 'trap "" TERM; sleep 6; touch finished; exit' TERM; touch taken; while :; do sleep 0.1; done`
		}
	})
	first, next := w.nodes[0], w.nodes[1].node.Load()
	first.waitFor("the job", func() bool { return exists("taken") && next.app.Status().State == api.ApplicationRunning })
	before := next.app.Status().PID
	_, err := w.client(first).Switchover(t.Context(), "n2", time.Minute)
	testenv.Must(t, err)
	if s := next.app.Status(); s.State != api.ApplicationRunning || s.PID == before || time.Since(s.Since) < time.Second {
		t.Errorf("after the switchover, the application is %+v; its process was %d", s, before)
	}
	if !exists("finished") {
		t.Error("the switchover has killed the job")
	}
}
