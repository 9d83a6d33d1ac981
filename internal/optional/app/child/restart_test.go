package child

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// runChild runs a Child until the test ends, and asks it to start its application.
func runChild(t *testing.T, config Config) *fixture {
	b := &fixture{t: t, c: New(config), ended: make(chan error, 1)}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.ended <- b.c.Run(ctx)
	}()
	b.stop = stop
	t.Cleanup(func() { stop(); <-done })
	b.c.Want(Goal{Runs: true})
	return b
}

func (b *fixture) awaitState(what string, ok func(State) bool) (s State) {
	b.t.Helper()
	b.eventually(what, func() bool { s, _ = b.c.State(); return ok(s) })
	return s
}

func TestRestartsAfterForwardedSignal(t *testing.T) {
	for _, c := range []struct {
		trap   string
		signal syscall.Signal
	}{{"", syscall.SIGHUP}, {"", syscall.SIGUSR2}, {"trap 'exit 0' HUP;", syscall.SIGHUP}} {
		t.Run(c.trap+c.signal.String(), func(t *testing.T) {
			b := newFixture(t, 0, c.trap+"echo up >> $notes; while :; do sleep 0.05; done")
			b.c.Want(Goal{Runs: true})
			b.awaitLine("up")
			if err := syscall.Kill(os.Getpid(), c.signal); err != nil {
				t.Fatal(err)
			}
			b.eventually("a second start", func() bool { return b.notes() == "up\nup\n" })
			b.stop()
			if err := b.wait(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOnlyForwardedSignalsExplainAnExit(t *testing.T) {
	now := time.Now()
	old := forwardedSignals{syscall.SIGHUP: now.Add(-time.Minute), syscall.SIGUSR1: now}
	if old.explain(0, now) || old.explain(7, now) || old.explain(128+int(syscall.SIGKILL), now) ||
		(forwardedSignals{}).explain(128+int(syscall.SIGHUP), now) {
		t.Error("an unrelated exit is attributed to a forwarded signal")
	}
}

func TestSuperviseRestartsAfterAnyExit(t *testing.T) {
	b := runChild(t, Config{Command: "echo last words >&2; exit 0", Supervise: true})
	s := b.awaitState("two failures", func(s State) bool { return s.Failures >= 2 })
	if !strings.Contains(s.Failure, "status 0") || s.Output() != "last words\n" {
		t.Errorf("failure %q, output %q", s.Failure, s.Output())
	}
	b.stop()
	if err := b.wait(); err != nil {
		t.Error(err)
	}
	if retryDelay(1) != minRetryDelay || retryDelay(3) != 4*minRetryDelay || retryDelay(1000) != maxRetryDelay {
		t.Error("wrong back-off")
	}
}

// A newly deployed application is restarted when it fails, even without Config.Supervise. After Confirm
// declares it healthy, it is no longer restarted, and Child.Run returns its exit status.
func TestRestartIsOnTrialUntilConfirmed(t *testing.T) {
	b := runChild(t, Config{Command: "exec sleep 1000"})
	first := b.awaitState("the first run", func(s State) bool { return s.PID != 0 })
	dir := t.TempDir()
	b.c.Restart(Program{Command: "true", Dir: filepath.Join(dir, "missing")})
	b.c.Confirm(first.Run) // must be ignored, because it confirms a process that started before the Restart
	b.awaitState("a failed start", func(s State) bool { return s.Trial && strings.Contains(s.Failure, "working directory") })
	b.c.Restart(Program{Command: `echo "$WORD $PWD"; while ! test -e stop; do sleep 0.02; done; exit 3`, Dir: dir,
		Env: []string{"WORD=new"}})
	s := b.awaitState("the new program", func(s State) bool { return s.Output() == "new "+dir+"\n" })
	b.c.Confirm(s.Run)
	if err := os.WriteFile(filepath.Join(dir, "stop"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if end, ok := b.wait().(*Ended); !ok || end.Status != 3 {
		t.Errorf("Run returned %v, want status 3", end)
	}
}

func TestTailRetainsWholeLines(t *testing.T) {
	var last tail
	for range tailBytes {
		_, _ = last.Write([]byte("a line\n"))
	}
	if got := last.String(); len(got) > tailBytes || got == "" || strings.ReplaceAll(got, "a line\n", "") != "" {
		t.Errorf("got %q", got)
	}
}

// Kill does not wait for the grace period, and the exit does not count as a failure.
func TestKillSkipsTheGracePeriod(t *testing.T) {
	b := newFixture(t, time.Hour, "trap '' TERM; echo up >> $notes; sleep 1000")
	b.c.Want(Goal{Runs: true})
	b.awaitLine("up")
	b.c.Kill()
	b.eventually("the exit", func() bool { up, _ := b.c.isUp(); return !up })
	if s, _ := b.c.State(); s.Wanted || s.Failures != 0 {
		t.Errorf("%+v", s)
	}
}
