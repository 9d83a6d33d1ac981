package handover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/config"
)

func TestShutdownIsExtendedOnlyWhileTransferProgresses(t *testing.T) {
	const budget = shutdownBudget - closingReserve
	for name, c := range map[string]struct {
		progress, want time.Duration
		systemd        bool
	}{
		"no systemd":  {time.Hour, budget, false},
		"no progress": {0, budget, true},
		"stalls":      {time.Minute, time.Minute + budget, true},
		"never ends":  {time.Hour, maxExtension - time.Second + budget, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d stopDeadline
			d.start()
			began := time.Now()
			d.awaitTransferEnd(t.Context(), func() int64 { return int64(min(time.Since(began), c.progress)) },
				func(time.Duration) bool { return c.systemd })
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: the transfer got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestLongJobLeavesTimeForTheHandover(t *testing.T) {
	for _, c := range []struct {
		systemd      bool
		waited, left time.Duration
	}{{true, time.Hour, shutdownBudget}, {false, maxJobTime, shutdownBudget - maxJobTime}} {
		synctest.Test(t, func(t *testing.T) {
			var d stopDeadline
			d.start()
			began := time.Now()
			d.awaitJobs(t.Context(), time.Hour, func(by time.Duration) bool { return c.systemd && by > c.waited+c.left },
				func(ctx context.Context) { <-ctx.Done() })
			if time.Since(began) != c.waited || d.left() != c.left {
				t.Errorf("%+v: waited %v, and %v are left", c, time.Since(began), d.left())
			}
		})
	}
}

func TestCommandsLeaveTimeForTheSwitchover(t *testing.T) {
	h := &Coordinator{Node: Node{Config: &config.Config{ExecStopTimeout: 40 * time.Second}}}
	for timeout, want := range map[time.Duration]time.Duration{
		time.Minute: 40 * time.Second, 30 * time.Second: 25 * time.Second, 4 * time.Second: 2 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if got := h.commandTime(ctx); got != want {
				t.Errorf("with a timeout of %v, the commands get %v, want %v", timeout, got, want)
			}
		})
	}
}
