package onprimary

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/api"
)

const stopTimeout = 10 * time.Second

// node is the role of a registry's node.
type node struct {
	*Registry
	t       *testing.T
	changed notify.Notifier
	log     strings.Builder
	outage  chan struct{} // closed when the application is down

	mu        sync.Mutex
	role      Role
	restoring bool
	over      chan struct{}
}

// onFollower runs a test in virtual time, with the registry of a follower.
func onFollower(t *testing.T, test func(*testing.T, *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, role: Role{Reason: "the primary is n2", Lease: 2 * time.Second, Renewal: 250 * time.Millisecond}}
		n.outage = make(chan struct{})
		n.Registry = New(Config{
			Role:      func() Role { n.mu.Lock(); defer n.mu.Unlock(); return n.role },
			Restoring: func() bool { n.mu.Lock(); defer n.mu.Unlock(); return n.restoring },
			TermOver:  func(uint64) <-chan struct{} { n.mu.Lock(); defer n.mu.Unlock(); return n.over },
			Changed:   n.changed.Next, StopTimeout: stopTimeout, Logger: slog.New(slog.NewTextHandler(&n.log, nil)),
		})
		test(t, n)
	})
}

func (n *node) set(change func()) {
	n.mu.Lock()
	change()
	n.mu.Unlock()
	n.changed.Notify()
	synctest.Wait()
}

func (n *node) promote(epoch uint64) {
	n.set(func() { n.role.Epoch, n.over = epoch, make(chan struct{}) })
}

func (n *node) depose() { n.set(func() { n.role.Epoch = 0; close(n.over) }) }

// halt calls Halt in the background, and returns a function that reports whether it has returned.
func (n *node) halt(epoch uint64) (returned func() bool) { return n.haltFor(epoch, stopTimeout) }

func (n *node) haltFor(epoch uint64, timeout time.Duration) (returned func() bool) {
	done := make(chan struct{})
	go func() { defer close(done); n.Halt(n.t.Context(), epoch, timeout, n.awaitOutage) }()
	synctest.Wait()
	return func() bool { return isClosed(done) }
}

func (n *node) awaitOutage(ctx context.Context) bool {
	select {
	case <-n.outage:
		return true
	case <-ctx.Done():
		return false
	}
}

func isClosed(c chan struct{}) bool {
	synctest.Wait()
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// client records the steps of one request.
type client struct {
	t     *testing.T
	exit  func()
	ended chan struct{}

	mu    sync.Mutex
	last  api.CommandStep
	count int
}

func (n *node) connect(program string, worker bool) *client {
	ctx, cancel := context.WithCancel(n.t.Context())
	c := &client{t: n.t, exit: func() { cancel(); synctest.Wait() }, ended: make(chan struct{})}
	go func() {
		defer close(c.ended)
		_ = n.Serve(ctx, api.CommandRequest{Program: program, Worker: worker}, func(step api.CommandStep) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.last = step
			c.count++
			return nil
		})
	}()
	synctest.Wait()
	return c
}

func (c *client) steps() (last api.CommandStep, count int) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, c.count
}

func (c *client) expect(when string, want api.CommandKind) api.CommandStep {
	c.t.Helper()
	step, _ := c.steps()
	if step.Kind != want {
		c.t.Fatalf("%s, the last step is %+v, want %s", when, step, want)
	}
	return step
}

func TestOnlyTheWritablePrimaryAdmitsCommands(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		if step := n.connect("task", false).expect("on a follower", api.CommandRefuse); step.Reason != "the primary is n2" {
			t.Errorf("the reason is %q, want the primary's name", step.Reason)
		}
		worker := n.connect("jobs", true)
		worker.expect("on a follower", api.CommandWait)

		n.set(func() { n.role.Promoting = true })
		impatient := n.connect("task", false)
		impatient.expect("during a promotion", api.CommandWait)
		time.Sleep(promotionWait + time.Second)
		impatient.expect("during an endless promotion", api.CommandRefuse)

		n.set(func() { n.role.Promoting, n.restoring = false, true })
		n.promote(1)
		n.connect("task", false).expect("during a restore", api.CommandRefuse)
		worker.expect("during a restore", api.CommandWait)

		n.set(func() { n.restoring = false })
		worker.expect("on the primary", api.CommandRun)
		n.connect("task", false).expect("on the primary", api.CommandRun)
		if running := n.Running(); len(running) != 2 || running[0].Program != "jobs" || running[1].Program != "task" {
			t.Errorf("Running() = %+v, want jobs and task", running)
		}
	})
}

func TestHandoverWaitsForCommandsAndStopsOnlyWorkers(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.promote(1)
		worker, task := n.connect("jobs", true), n.connect("task", false)
		returned := n.halt(1)
		if step := worker.expect("during a handover", api.CommandStop); step.Grace != stopTimeout {
			t.Errorf("the worker's grace is %v, want %v", step.Grace, stopTimeout)
		}
		task.expect("during a handover", api.CommandRun)
		n.connect("late", false).expect("during a handover", api.CommandRefuse)
		worker.exit()
		worker = n.connect("jobs", true)
		worker.expect("during a handover", api.CommandWait)
		if returned() {
			t.Fatal("Halt has returned while a command runs")
		}
		task.exit()
		if !returned() {
			t.Fatal("Halt still waits after the last command")
		}
		n.Resume()
		worker.expect("after a failed handover", api.CommandRun)
	})
}

func TestHandoverProceedsAfterTheTimeout(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.promote(1)
		worker, console := n.connect("jobs", true), n.connect("console", false)
		returned := n.halt(1)
		time.Sleep(stopTimeout)
		if !returned() {
			t.Fatal("Halt still waits after its timeout")
		}
		if log := n.log.String(); !strings.Contains(log, "level=WARN") || !strings.Contains(log, "console") {
			t.Errorf("no warning names the command:\n%s", log)
		}
		n.depose()
		console.expect("after the term", api.CommandDeposed)
		if !isClosed(worker.ended) {
			t.Error("the worker's stream has outlasted the term")
		}
		n.promote(3)
		n.connect("jobs", true).expect("in the next term", api.CommandRun)
	})
}

func TestWorkerHeartbeatsVouchForTheLease(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.promote(1)
		worker := n.connect("jobs", true)
		time.Sleep(time.Second)
		step, before := worker.steps()
		if step.Silence != n.role.Lease || before < 4 {
			t.Errorf("got %d steps such as %+v, want one for each renewal, with the lease as the silence", before, step)
		}
		n.set(func() { n.role.Epoch = 0 })
		time.Sleep(time.Minute)
		if _, after := worker.steps(); after != before {
			t.Errorf("got %d heartbeats without a lease", after-before)
		}
		n.set(func() { n.role.Epoch, n.role.SoleVoter = 1, true })
		time.Sleep(time.Second)
		if step, _ := worker.steps(); step.Silence != soleSilence {
			t.Errorf("a sole voter allows a silence of %v, want %v", step.Silence, soleSilence)
		}
	})
}

func TestShutdownWaitsOnce(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.promote(1)
		n.connect("console", false)
		switchover := n.halt(1)
		if !n.Close(false) {
			t.Fatal("Close() reports no command")
		}
		n.Release()
		if !switchover() || !n.halt(1)() {
			t.Error("Halt waits after Release")
		}
		n.Resume()
		n.connect("jobs", true).expect("after a stopping node's failed handover", api.CommandWait)
	})
}

func TestSoleVoterStopWaitsOnlyForWorkers(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.promote(1)
		n.connect("console", false)
		worker := n.connect("jobs", true)
		if !n.Close(true) {
			t.Fatal("Close() ignores the worker")
		}
		returned := n.halt(1)
		worker.expect("during a stop", api.CommandStop)
		worker.exit()
		if !returned() {
			t.Error("the stop waits for a command that can continue to write")
		}
	})
}

func TestOnlyWorkersGetALongTimeout(t *testing.T) {
	for reason, end := range map[error]func(*node){
		errTooLong:  func(*node) { time.Sleep(time.Second) },
		errOutage:   func(n *node) { close(n.outage) },
		errTermOver: (*node).depose,
	} {
		for _, withWorker := range []bool{false, true} {
			onFollower(t, func(t *testing.T, n *node) {
				n.promote(1)
				n.connect("console", false)
				var worker *client
				if withWorker {
					worker = n.connect("jobs", true)
				}
				returned := n.haltFor(1, time.Hour)
				if time.Sleep(maxCommandWait - time.Second); returned() {
					t.Fatal("Halt has not waited for the command")
				}
				end(n)
				if withWorker && reason != errTermOver {
					time.Sleep(time.Hour - 2*maxCommandWait)
					if step := worker.expect("during the wait", api.CommandStop); returned() || step.Grace < maxCommandWait {
						t.Fatalf("%v: the worker has lost its timeout: %+v", reason, step)
					}
					worker.exit()
				}
				if !returned() {
					t.Fatalf("%v: Halt still waits for the command", reason)
				}
				if log := n.log.String(); !strings.Contains(log, reason.Error()) || strings.Contains(log, "killed") {
					t.Errorf("the log must give only the reason %q:\n%s", reason, log)
				}
			})
		}
	}
}

func TestSoleVoterWaitsForCommandsDuringAnOutage(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.set(func() { n.role.SoleVoter = true })
		n.promote(1)
		n.connect("task", false)
		close(n.outage)
		if n.halt(1)() {
			t.Error("Halt has not waited")
		}
	})
}

func TestSwitchoverDuringAStopShortensTheWorkersGrace(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.promote(1)
		worker := n.connect("jobs", true)
		for _, timeout := range []time.Duration{time.Hour, stopTimeout, time.Hour} {
			n.haltFor(1, timeout)
		}
		if step := worker.expect("during both", api.CommandStop); step.Grace != stopTimeout {
			t.Errorf("the worker's grace is %v, want %v", step.Grace, stopTimeout)
		}
	})
}

func TestRefusalReportsWhetherAnotherHostRunsTheCommand(t *testing.T) {
	for name, c := range map[string]struct {
		prepare     func(*node)
		noOtherHost bool
	}{
		"follower":         {func(*node) {}, false},
		"former primary":   {func(n *node) { n.promote(1); n.Close(false); n.halt(1); n.depose() }, false},
		"switchover":       {func(n *node) { n.promote(1); n.halt(1) }, true},
		"stop":             {func(n *node) { n.promote(1); n.Close(false) }, true},
		"restore":          {func(n *node) { n.promote(1); n.set(func() { n.restoring = true }) }, true},
		"slow promotion":   {func(n *node) { n.set(func() { n.role.Promoting = true }) }, true},
		"sole voter's end": {func(n *node) { n.set(func() { n.role.SoleVoter = true }) }, true},
	} {
		onFollower(t, func(t *testing.T, n *node) {
			c.prepare(n)
			task := n.connect("task", false)
			time.Sleep(promotionWait + time.Second)
			if step := task.expect(name, api.CommandRefuse); step.NoOtherHost != c.noOtherHost {
				t.Errorf("%s: got %+v", name, step)
			}
		})
	}
}

func TestStoppingSoleVoterAdmitsCommandsButNoWorkers(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.set(func() { n.role.SoleVoter = true })
		n.promote(1)
		n.Close(true)
		n.halt(1)
		n.connect("task", false).expect("during the stop", api.CommandRun)
		n.connect("jobs", true).expect("during the stop", api.CommandWait)
		n.set(func() { n.role.SoleVoter = false })
		n.connect("task", false).expect("after a second voter has joined", api.CommandRefuse)
	})
}

func TestSoleVoterThatFencesAtItsStopAdmitsNoCommand(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		n.set(func() { n.role.SoleVoter = true })
		n.promote(1)
		if n.Close(false) {
			t.Error("a registry without commands is busy")
		}
		n.connect("task", false).expect("during the stop", api.CommandRefuse)
	})
}

func TestNodeLearnsOfEachCommandButNotOfWorkers(t *testing.T) {
	onFollower(t, func(t *testing.T, n *node) {
		commands := 0
		n.config.OnCommand = func(context.Context) { n.mu.Lock(); defer n.mu.Unlock(); commands++ }
		n.promote(1)
		n.connect("jobs", true).expect("on the primary", api.CommandRun)
		n.connect("task", false).expect("on the primary", api.CommandRun)
		if commands != 1 {
			t.Errorf("OnCommand was called %d times, want once", commands)
		}
	})
}
