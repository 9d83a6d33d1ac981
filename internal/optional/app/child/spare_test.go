package child

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// overlapping returns a fixture whose application runs beside a spare, and the application's state before the spare's start.
// The application is not supervised, so that a failure would end Run.
func overlapping(t *testing.T) (*fixture, State, *Spare) {
	b := newFixture(t, time.Minute, "echo previous >>$notes; exec sleep 600")
	b.c.Want(Goal{Runs: true})
	b.awaitLine("previous")
	before, _ := b.c.State()
	spare, err := b.c.StartSpare(Program{Command: "echo next >>" + b.path + "; exec sleep 600"})
	testenv.Must(t, err)
	b.awaitLine("next")
	return b, before, spare
}

func (b *fixture) state() State {
	s, _ := b.c.State()
	return s
}

func TestSwapMakesTheSpareTheApplication(t *testing.T) {
	b, before, spare := overlapping(t)
	if _, err := b.c.StartSpare(Program{Command: "true"}); err == nil {
		t.Error("a third release has started")
	}
	var run uint64
	if !b.c.Swap(spare, func(r uint64) { run = r }) {
		t.Fatal("the swap has failed")
	}
	if s := b.state(); s.PID != spare.PID() || s.Run != run || run == before.Run || s.Trial || b.group.Load() != int64(s.PID) {
		t.Errorf("after the swap to run %d: %+v", run, s)
	}
	spare.Stop()
	if proctree.Get(before.PID).Runs() || !proctree.Get(spare.PID()).Runs() {
		t.Error("Stop has not ended exactly the previous release")
	}
	b.c.Want(Goal{Runs: true, Epoch: 2})
	b.eventually("the new release starts again", func() bool { return b.notes() == "previous\nnext\nnext\n" })
}

func TestFailedSpareChangesNothing(t *testing.T) {
	b, before, spare := overlapping(t)
	testenv.Must(t, syscall.Kill(spare.PID(), syscall.SIGKILL))
	<-spare.Ended()
	if status, exited := spare.Exit(); !exited || status != 137 || b.c.Swap(spare, nil) {
		t.Errorf("status %d, exited %t, or the swap has succeeded", status, exited)
	}
	if s := b.state(); s != before {
		t.Errorf("%+v, want %+v", s, before)
	}
}

func TestEveryStopEndsBothReleases(t *testing.T) {
	for name, stop := range map[string]func(*fixture){
		"Halt":     func(b *fixture) { testenv.Must(b.t, b.c.Halt(b.t.Context())) },
		"Kill":     func(b *fixture) { b.c.Kill() },
		"epoch":    func(b *fixture) { b.c.Want(Goal{Runs: true, Epoch: 2}) },
		"Restart":  func(b *fixture) { b.c.Restart(Program{Command: "exec sleep 600"}) },
		"daemons":  func(b *fixture) { b.c.StopWithDaemons() },
		"shutdown": func(b *fixture) { b.stop(); testenv.Must(b.t, b.wait()) },
	} {
		for _, swaps := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				b, before, spare := overlapping(t)
				if swaps && !b.c.Swap(spare, func(uint64) {}) {
					t.Fatal("the swap has failed")
				}
				stop(b)
				gone := func() bool { return !proctree.Get(before.PID).Runs() && !proctree.Get(spare.PID()).Runs() }
				if waits := name == "Halt" || name == "shutdown"; waits && !gone() {
					t.Error("a release has outlived the stop")
				}
				b.eventually("both have exited", gone)
			})
		}
	}
}

// A migration can crash the previous release. That must neither stop the node, nor count toward a handover.
func TestPreviousReleaseThatExitsWaitsForTheVerdict(t *testing.T) {
	crash := func(t *testing.T) (*fixture, *Spare) {
		b, before, spare := overlapping(t)
		testenv.Must(t, syscall.Kill(before.PID, syscall.SIGKILL))
		b.eventually("the exit is noted", func() bool { return b.state().Trial })
		return b, spare
	}
	t.Run("the new release passes", func(t *testing.T) {
		b, spare := crash(t)
		if !b.c.Swap(spare, func(uint64) {}) {
			t.Fatal("the swap has failed")
		}
		spare.Stop()
		if s := b.state(); s.PID != spare.PID() || s.Failures != 0 || !s.Trial || b.notes() != "previous\nnext\n" {
			t.Errorf("%+v after %q", s, b.notes())
		}
		b.c.Confirm(b.state().Run)
		testenv.Must(t, syscall.Kill(spare.PID(), syscall.SIGKILL))
		if _, ok := errors.AsType[*Ended](b.wait()); !ok {
			t.Error("Run does not watch the new release")
		}
	})
	t.Run("the new release fails", func(t *testing.T) {
		b, spare := crash(t)
		spare.Stop()
		b.eventually("the previous release starts again", func() bool { return strings.Count(b.notes(), "previous") == 2 })
		if s := b.state(); s.Failures != 0 || !s.Trial {
			t.Errorf("%+v", s)
		}
	})
}
