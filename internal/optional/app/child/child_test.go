package child

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// fixture runs a command and gives access to what the command writes to the file $notes.
type fixture struct {
	t     *testing.T
	path  string
	c     *Child
	group atomic.Int64 // the latest process group ID passed to Config.Group
	stop  context.CancelFunc
	ended chan error
}

func newFixture(t *testing.T, grace time.Duration, command string) *fixture {
	t.Helper()
	b := &fixture{t: t, path: filepath.Join(t.TempDir(), "notes"), ended: make(chan error, 1)}
	b.c = New(Config{Command: "notes=" + b.path + "\n" + command, Grace: grace, Group: func(pgid int) { b.group.Store(int64(pgid)) }})
	ctx, stop := context.WithCancel(t.Context())
	b.stop = stop
	go func() { b.ended <- b.c.Run(ctx) }()
	t.Cleanup(stop)
	return b
}

func (b *fixture) eventually(what string, ok func() bool) {
	b.t.Helper()
	testenv.Eventually(b.t, what, ok, func() any { return b.notes() })
}

func (b *fixture) notes() string {
	text, _ := os.ReadFile(b.path)
	return string(text)
}

func (b *fixture) awaitLine(line string) {
	b.t.Helper()
	b.eventually("it says "+line, func() bool { return strings.Contains("\n"+b.notes(), "\n"+line+"\n") })
}

// wait waits for Run to return and returns its error.
func (b *fixture) wait() error {
	b.t.Helper()
	select {
	case err := <-b.ended:
		return err
	case <-time.After(30 * time.Second):
		b.t.Fatal("Run does not end")
	}
	return nil
}

func (b *fixture) halt() {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), 30*time.Second)
	defer cancel()
	if err := b.c.Halt(ctx); err != nil {
		b.t.Fatal(err)
	}
}

const loop = "echo up >> $notes; while :; do sleep 0.01; done"

func TestRunsWhileWanted(t *testing.T) {
	b := newFixture(t, 0, "trap 'echo down >> $notes; exit 0' TERM; "+loop)
	time.Sleep(20 * time.Millisecond) // there is no event to wait for when checking that nothing starts
	if got := b.notes(); got != "" {
		t.Errorf("unwanted it runs: %q", got)
	}
	for i := range 2 {
		b.c.Want(Goal{Runs: true})
		b.eventually("it runs again", func() bool { return strings.Count(b.notes(), "up") == i+1 })
		if b.group.Load() == 0 {
			t.Error("nobody knows its group")
		}
		b.halt()
		if got := strings.Count(b.notes(), "down"); got != i+1 || b.group.Load() != 0 {
			t.Errorf("halted: down %d times, group %d", got, b.group.Load())
		}
	}
	b.stop()
	if err := b.wait(); err != nil {
		t.Error(err)
	}
}

// The application is restarted when Child.Want is called with a new epoch, as after a promotion to primary. The
// old process must exit before the new one starts. In between, the application is reported as not running.
func TestRestartsForAnotherLife(t *testing.T) {
	testenv.Extended(t, "is slow")
	b := newFixture(t, 0, "trap 'sleep 0.2; echo down >> $notes; exit 0' TERM; "+loop)
	first, second := Goal{Runs: true}, Goal{Runs: true, Epoch: 7}
	b.c.Want(first)
	b.awaitLine("up")
	if got := b.c.Lives(); got != first {
		t.Errorf("it lives %+v, want %+v", got, first)
	}
	b.c.Want(Goal{})
	b.c.Want(second)
	if got := b.c.Lives(); got != (Goal{}) {
		t.Errorf("it is about to end and lives %+v", got)
	}
	b.eventually("it has its second life", func() bool { return b.c.Lives() == second })
	if got := strings.Fields(b.notes()); len(got) < 2 || got[1] != "down" {
		t.Errorf("the second life begins before the first has ended: %q", got)
	}
	b.c.Want(second)
	if got := b.c.Lives(); got != second {
		t.Errorf("wanted as it is it lives %+v", got)
	}
	b.stop()
	if err := b.wait(); err != nil {
		t.Error(err)
	}
}

func TestEndsByItself(t *testing.T) {
	for command, want := range map[string]int{"exit 0": 0, "exit 3": 3, "kill -KILL $$": 137} {
		b := newFixture(t, 0, command)
		b.c.Want(Goal{Runs: true})
		var ended *Ended
		if err := b.wait(); !errors.As(err, &ended) || ended.Status != want {
			t.Errorf("%s: %v, want status %d", command, err, want)
		}
	}
}

func TestEndsWhenAsked(t *testing.T) {
	for trap, want := range map[string]int{"trap 'exit 0' TERM;": 0, "trap 'exit 4' TERM;": 4, "": 0} {
		b := newFixture(t, 0, trap+loop)
		b.c.Want(Goal{Runs: true})
		b.awaitLine("up")
		b.stop()
		err := b.wait()
		var ended *Ended
		if errors.As(err, &ended); (want == 0) != (err == nil) || want != 0 && ended.Status != want {
			t.Errorf("%q: %v, want status %d", trap, err, want)
		}
	}
}

// An application that ignores SIGTERM is killed after the grace period, together with its child processes.
func TestIsKilledAfterGrace(t *testing.T) {
	b := newFixture(t, 50*time.Millisecond, "trap '' TERM; sleep 1000 & echo $! >> $notes; "+loop)
	b.c.Want(Goal{Runs: true})
	b.awaitLine("up")
	group := int(b.group.Load())
	b.halt()
	if len(proctree.List().Members(group, nil)) > 0 {
		t.Error("something of the group is there still")
	}
	b.stop()
	var ended *Ended
	if err := b.wait(); !errors.As(err, &ended) || ended.Status != 137 {
		t.Errorf("%v, want status 137", err)
	}
}

// If the application's shell exits and leaves background processes behind, they are terminated before Run
// returns.
func TestLeavesNothingBehind(t *testing.T) {
	b := newFixture(t, 0, "sh -c 'trap \"sleep 0.1; echo late >> $1; exit 0\" TERM; echo up >> $1; while :; do sleep 0.01; done' sh $notes & while ! test -s $notes; do sleep 0.01; done; exit 5")
	b.c.Want(Goal{Runs: true})
	var ended *Ended
	if err := b.wait(); !errors.As(err, &ended) || ended.Status != 5 {
		t.Errorf("%v, want status 5", err)
	}
	if got := b.notes(); got != "up\nlate\n" {
		t.Errorf("notes are %q", got)
	}
}

func TestSignalsArePassedOn(t *testing.T) {
	b := newFixture(t, 0, "trap 'echo usr1 >> $notes' USR1; trap 'echo hup >> $notes' HUP; "+loop)
	b.c.Want(Goal{Runs: true})
	b.awaitLine("up")
	for _, s := range []syscall.Signal{syscall.SIGUSR1, syscall.SIGHUP} {
		if err := syscall.Kill(os.Getpid(), s); err != nil {
			t.Fatal(err)
		}
	}
	b.awaitLine("usr1")
	b.awaitLine("hup")
}

// The application must not outlive its node. A separate process, the guard, ensures that, but only once it
// knows the application's process group. The application therefore waits for the node's go-ahead, and must not
// start if the node dies first.
func TestBeginsOnceItsGroupIsKnown(t *testing.T) {
	p, err := start(Program{Command: "echo begun >> " + filepath.Join(t.TempDir(), "notes")}, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.gate.Close(); err != nil { // simulate the node's death, which closes this pipe
		t.Fatal(err)
	}
	<-p.ended
	if p.status == 0 {
		t.Error(fmt.Sprint("it began without leave, status ", p.status))
	}
}

// Halt cancels a start of the application that is about to happen.
func TestHaltBeforeStart(t *testing.T) {
	c := New(Config{Command: "true"})
	c.Want(Goal{Runs: true})
	req, program, _ := c.next()
	if err := c.Halt(t.Context()); err != nil {
		t.Fatal(err)
	}
	end := c.runLife(t.Context(), req, program, nil)
	if s, _ := c.State(); s.Run != 0 || end.cause != stopped || end.status != 0 {
		t.Errorf("the application started %d times and ended with %+v", s.Run, end)
	}
}

func TestInterruptedNodeStopsTheApplicationWithSIGINT(t *testing.T) {
	const command = "trap 'echo int; exit' INT; trap 'echo term; exit' TERM; echo up; while :; do sleep 0.01; done"
	c := New(Config{Command: command, Grace: time.Hour, Supervise: true})
	c.Want(Goal{Runs: true})
	req, program, _ := c.next()
	ctx, stop := context.WithCancel(t.Context())
	signals, ended := make(chan os.Signal), make(chan exit, 1)
	go func() { ended <- c.runLife(ctx, req, program, signals) }()
	b := &fixture{t: t, c: c}
	b.awaitState("the start", func(s State) bool { return s.Output() == "up\n" })
	signals <- syscall.SIGINT
	stop()
	<-ended
	if s, _ := c.State(); s.Output() != "up\nint\n" {
		t.Errorf("output = %q, want only the handler of SIGINT", s.Output())
	}
}
