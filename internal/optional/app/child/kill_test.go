package child

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestEachKillIsLoggedOnce(t *testing.T) {
	const stubborn = "trap '' TERM; echo up; exec sleep 1000"
	for name, c := range map[string]struct {
		command string
		grace   time.Duration
		kill    bool
		want    int
	}{
		"exits in time":           {command: "echo up; exec sleep 1000", grace: time.Hour},
		"ignores SIGTERM":         {command: stubborn, grace: 20 * time.Millisecond, want: 1},
		"a child ignores SIGTERM": {command: "(" + stubborn + ") & wait", grace: 20 * time.Millisecond, want: 1},
		"no grace period":         {command: stubborn, grace: time.Hour, kill: true, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			b := runChild(t, Config{Command: c.command, Grace: c.grace, Supervise: true, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			b.awaitState("the start", func(s State) bool { return strings.Contains(s.Output(), "up") })
			if c.kill {
				b.c.Kill()
			}
			b.stop()
			_ = b.wait() // the exit status depends on the signal
			if got := strings.Count(log.String(), "--exec-stop-timeout"); got != c.want {
				t.Errorf("the log names the flag %d times, want %d:\n%s", got, c.want, &log)
			}
		})
	}
}

func TestWorkerGetsNoticeOfAPlannedKill(t *testing.T) {
	// The launcher is no shell by its name, and waits for its child without forwarding SIGTERM.
	launcher := filepath.Join(t.TempDir(), "launcher")
	testenv.Must(t, os.Symlink("/bin/sh", launcher))
	command := "exec " + launcher + ` -c 'trap "echo signaled" TERM; (sleep 1000 & trap "echo clean; exit" TERM; echo up; wait) &
		until wait; do :; done'`
	b := runChild(t, Config{Command: command, Grace: time.Hour, Supervise: true, Worker: true})
	b.awaitState("the start", func(s State) bool { return s.Output() == "up\n" })
	b.c.Want(Goal{})
	b.awaitState("the launcher's signal", func(s State) bool { return s.Output() == "up\nsignaled\n" })
	time.Sleep(200 * time.Millisecond) // no event shows that a signal is withheld
	if s, _ := b.c.State(); s.Output() != "up\nsignaled\n" {
		t.Fatalf("the launcher's child has got a signal before a kill was planned: %q", s.Output())
	}
	defer b.c.KillAfter(proctree.Notice + 100*time.Millisecond)()
	b.awaitState("the cleanup", func(s State) bool { return s.Output() == "up\nsignaled\nclean\n" })
	b.halt()
}

func TestCanceledKillLeavesTheWorkerAlone(t *testing.T) {
	const delay = 5 * proctree.Notice
	for _, cancelAfter := range []time.Duration{0, delay - proctree.Notice/2} {
		synctest.Test(t, func(t *testing.T) {
			c := New(Config{Command: "work", Worker: true})
			c.Want(Goal{Runs: true})
			cancel := c.KillAfter(delay)
			time.Sleep(cancelAfter)
			cancel()
			time.Sleep(2 * delay)
			if s, _ := c.State(); !s.Wanted || c.killIsNear.Load() {
				t.Errorf("canceled after %v: wanted %t, notice %t", cancelAfter, s.Wanted, c.killIsNear.Load())
			}
		})
	}
}

func TestStopWithinReplacesTheGracePeriodOfOneRun(t *testing.T) {
	// The shell forks before it sets the trap. Otherwise its child has the handler for a moment, and discards a signal then.
	const slow = "sleep 1000 & trap 'echo signaled; sleep 0.2; echo finished; exit' TERM; echo up; wait"
	b := runChild(t, Config{Command: slow, Grace: time.Millisecond, Supervise: true, Worker: true})
	b.awaitState("the start", func(s State) bool { return s.Output() == "up\n" })
	first, _ := b.c.State()
	b.c.StopWithin(time.Hour)
	b.c.Want(Goal{Runs: true}) // does not withdraw the stop
	b.awaitState("the next run", func(s State) bool { return s.Run == 2 && s.Output() == "up\n" })
	b.eventually("the first run's cleanup", func() bool { return strings.Contains(first.Output(), "finished") })
	if deadline := b.c.stopDeadline(); !deadline.IsZero() {
		t.Errorf("the next run has inherited the deadline %v", deadline)
	}
}

func TestStopWithinOnlyShortensAStopInProgress(t *testing.T) {
	const stubborn = "trap 'echo signaled' TERM; echo up; while :; do sleep 0.05; done"
	b := runChild(t, Config{Command: stubborn, Grace: time.Hour, Supervise: true, Worker: true})
	b.awaitState("the start", func(s State) bool { return s.Output() == "up\n" })
	b.c.StopWithin(time.Hour)
	b.awaitState("the signal", func(s State) bool { return strings.Contains(s.Output(), "signaled") })
	b.c.StopWithin(time.Millisecond)
	b.c.StopWithin(time.Hour)
	b.eventually("the kill", func() bool { up, _ := b.c.isUp(); return !up })
}
