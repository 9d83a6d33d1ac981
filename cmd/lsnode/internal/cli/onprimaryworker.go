//go:build linux && cgo

package cli

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/node/api"
	"golang.org/x/sys/unix"
)

// unreadStepTime is how long a step may take from the socket to the worker's supervision. If this process has stalled, and
// not the node, the silence ends within that time.
const unreadStepTime = 50 * time.Millisecond

// runWorker runs the command in each of the node's terms as primary, until it exits by itself or a signal stops it.
func (r *onPrimaryRun) runWorker() error {
	// If Ctrl-Z suspended this process, nothing would stop the worker.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTSTP)
	proctree.Tag(os.Getpid()) // the worker inherits the tag, and so has it before it can start a daemon
	for {
		s, step, err := r.awaitAdmission()
		switch {
		case err == nil:
			if again, err := r.runTerm(s, step); !again {
				return err
			}
		case errors.Is(err, errInterrupted):
			return nil
		case nodeMayReturn(err):
			r.reportWaiting(err.Error())
		default:
			return r.explain(err)
		}
		if !backoff.Sleep(r.app.ctx, onceRetryDelay) {
			return nil
		}
	}
}

// runTerm runs the worker once, and closes s when all its processes have exited. again means that the node's role or failure
// has ended the worker.
func (r *onPrimaryRun) runTerm(s *stepStream, run api.CommandStep) (again bool, _ error) {
	defer s.close()
	r.waiting = ""
	r.app.messagef("lsnode: this host is the primary; starting %s\n", printable(r.program))
	// The worker needs its own process group. In its own session too, it can use the terminal without being in the foreground.
	p, err := r.start(s, syscall.SysProcAttr{Setsid: true})
	if err != nil {
		return false, err
	}
	if kill, err := proctree.KillOnExit(p.cmd.Process.Pid); err != nil {
		r.app.messagef("lsnode: warning: if lsnode is killed, the worker's child processes will keep running: %v\n", err)
	} else {
		defer kill()
	}
	w := r.newWorker(p)
	if reason := w.supervise(s, run); reason != "" {
		w.kill(reason)
	}
	<-w.exited
	if w.recalled && !w.dismissed {
		return true, nil
	}
	return false, statusError(p.status())
}

// worker is one run of a command under --worker. It consists of a process group, its descendants and their daemons.
type worker struct {
	*process
	run       *onPrimaryRun
	stopper   *proctree.Stopper
	stopping  bool      // the worker has been asked to exit, or its first process has exited
	killAt    time.Time // zero unless a kill is planned
	recalled  bool      // the node's role or failure has ended the run
	dismissed bool      // a signal has asked lsnode to exit
}

func (r *onPrimaryRun) newWorker(p *process) *worker {
	w := &worker{process: p, run: r}
	w.stopper = proctree.NewStopper(proctree.Command{First: p.cmd.Process.Pid, Exited: p.exited, Worker: true,
		List: w.members, OnRefusal: w.reportRefusal})
	return w
}

// members lists the worker's processes. They include its daemons, which would otherwise keep working on a follower, with one
// more copy after each term.
func (w *worker) members(known proctree.Table) proctree.Table {
	self, all := os.Getpid(), proctree.List()
	delete(all, self) // it has the tag too, and as process 1 it is the parent of unrelated orphans
	return all.Daemons(map[int]bool{self: true}, all.Members(w.cmd.Process.Pid, known))
}

// supervise returns "" when all of the worker's processes have exited, or earlier the reason to kill them.
func (w *worker) supervise(s *stepStream, run api.CommandStep) (killReason string) {
	silence, suspect := time.NewTimer(run.Silence), false
	defer silence.Stop()
	exited := w.exited // nil once the first process has exited
	var poll <-chan time.Time
	recall := func() { w.recalled = w.recalled || exited != nil }
	for {
		select {
		case step, open := <-s.steps:
			if !open {
				recall()
				return "the node has exited or is no longer the primary"
			}
			silence.Reset(step.Silence)
			suspect = false
			if step.Kind == api.CommandStop {
				recall()
				w.handOver(step.Grace)
			}
		case <-silence.C:
			if suspect {
				recall()
				return "the node has not confirmed its lease in time"
			}
			silence.Reset(unreadStepTime)
			suspect = true
		case sig := <-w.run.signals:
			w.forward(sig)
		case <-exited:
			exited, w.stopping = nil, true
			w.planKill(run.Grace)
		case <-poll:
		}
		if !w.stopping {
			continue
		}
		if over := w.stopper.Step(w.killAt); len(w.stopper.Killed()) > 0 || len(w.stopper.Survivors()) > 0 {
			return "it did not exit in time; raise the node's --exec-stop-timeout if it needs longer to finish its work"
		} else if over {
			return ""
		}
		poll = time.After(w.stopper.Interval())
	}
}

// handOver stops the worker at the node's request. The node repeats the request, and may shorten the grace period.
func (w *worker) handOver(grace time.Duration) {
	first := w.killAt.IsZero()
	w.terminate()
	w.planKill(grace)
	if first {
		w.run.app.messagef("lsnode: stopping %s, because the node is handing over or stopping\n", printable(w.run.program))
	}
}

// terminate asks the worker to exit. When a host shuts down, both the node and the service manager ask for it.
func (w *worker) terminate() {
	w.stopping = true
	w.stopper.Terminate()
}

// planKill sets the time of the kill, unless an earlier one is planned.
func (w *worker) planKill(grace time.Duration) {
	if at := time.Now().Add(grace); w.killAt.IsZero() || at.Before(w.killAt) {
		w.killAt = at
	}
}

// forward passes on a signal that lsnode has received.
func (w *worker) forward(s os.Signal) {
	w.dismissed = w.dismissed || isStopSignal(s)
	if s == syscall.SIGTERM {
		w.terminate()
	} else {
		w.stopper.SignalGroup(s.(syscall.Signal))
	}
}

// kill sends SIGKILL to the worker's remaining processes, and waits for them, so that the next run cannot overlap with them.
func (w *worker) kill(reason string) {
	for !w.stopper.Step(time.Now()) {
		time.Sleep(w.stopper.Interval())
	}
	if refused := w.stopper.Survivors(); len(refused) > 0 {
		w.reportRefusal(refused, syscall.SIGKILL)
	} else if len(w.stopper.Killed()) > 0 {
		w.run.app.messagef("lsnode: warning: killed %s, because %s\n", printable(w.run.program), reason)
	}
}

func (w *worker) reportRefusal(refused proctree.Table, s syscall.Signal) {
	if err := refused.RefusalError(w.run.program); err != nil {
		w.run.app.messagef("lsnode: warning: %s: %s; %s\n", unix.SignalName(s), printable(err.Error()), proctree.RefusalRemedy)
	}
}
