package handover

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/onprimary"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// serveCommands connects the registry of "lsnode on-primary" to the test's term, under a service manager that grants any time.
func (n *testNode) serveCommands(stopTimeout time.Duration) {
	n.h.Config.ExecStopTimeout, n.h.ExtendTimeout = stopTimeout, func(time.Duration) bool { return true }
	n.h.App.Commands = onprimary.New(onprimary.Config{Logger: n.h.Logger, Changed: n.Changed,
		Role:      func() onprimary.Role { return onprimary.Role{Epoch: 1} },
		Restoring: func() bool { return false },
		TermOver:  func(uint64) <-chan struct{} { return n.term.Ctx.Done() }})
}

// wantStep checks the response to a new command.
func (n *testNode) wantStep(when string, want api.CommandKind) {
	n.t.Helper()
	_ = n.h.App.Commands.Serve(n.t.Context(), api.CommandRequest{Program: "task"}, func(step api.CommandStep) error {
		if step.Kind != want {
			n.t.Errorf("%s, a command gets %+v, want %s", when, step, want)
		}
		return io.EOF // ends the request
	})
}

func TestHandoverAndCommands(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a failed switchover admits commands again": func(t *testing.T, n *testNode) {
			n.serveCommands(time.Second)
			testenv.Must(t, n.h.AwaitJobs(t.Context()))
			n.wantStep("during the switchover", api.CommandRefuse)
			n.onSync = func() error { return errDown }
			wantError(t, n.h.Handover(t.Context(), "n2"), errDown.Error())
			n.wantStep("after the failure", api.CommandRun)
		},
		"a stop waits a minute for an idle console": func(t *testing.T, n *testNode) {
			n.serveCommands(90 * time.Minute)
			go func() { // ends with the test
				_ = n.h.App.Commands.Serve(t.Context(), api.CommandRequest{Program: "console"}, func(api.CommandStep) error { return nil })
			}()
			synctest.Wait()
			began := time.Now()
			n.stepDown = func(ctx context.Context) error {
				if waited := time.Since(began).Truncate(time.Second); waited != time.Minute {
					t.Errorf("the handover begins after %v", waited)
				}
				return n.switchOver(ctx)
			}
			testenv.Must(t, n.stop())
			n.wantHandedOver("app")
		},
	})
}

func TestJobLeavesTimeForTheSwitchover(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){"": func(t *testing.T, n *testNode) {
		for _, c := range []struct{ configured, timeout, want time.Duration }{
			{0, time.Minute, 30 * time.Second}, {0, 30 * time.Second, 20 * time.Second}, {0, 8 * time.Second, 5 * time.Second},
			{2 * time.Second, time.Minute, 2 * time.Second}, {40 * time.Second, 45 * time.Second, 40 * time.Second},
		} {
			n.h.Config.ExecStopTimeout = c.configured
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			if got := n.h.jobTime(ctx); got != c.want {
				t.Errorf("%+v: the job gets %v", c, got)
			}
			cancel()
		}
		n.h.Config.ExecStopTimeout = 0
		n.h.notice.signal()
		if got := n.h.jobTime(t.Context()); got != 5*time.Second {
			t.Errorf("in a shutdown, the job gets %v, want 5s", got)
		}
	}})
}
