package child

import (
	"fmt"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/proctree"
)

const (
	// minRetryDelay is the delay before restarting the application after its first failure. The delay doubles
	// with each further failure, up to maxRetryDelay.
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 30 * time.Second
	// stableAfter is how long the application must stay up before its failure count is reset.
	stableAfter = 30 * time.Second
	// minRecycledRun is the shortest run that can end without a failure; see Config.Recycles.
	minRecycledRun = time.Second
	// hangupWindow is a short period that starts when the node forwards SIGHUP to the application. If the
	// application exits within it, the signal is assumed to be the cause.
	hangupWindow = 2 * time.Second
)

// Program describes how to start the application. The fields have the same meaning as in [Config].
type Program struct {
	Command string
	Dir     string
	Env     []string

	dataDir string // from [Config.DataDir]
}

// State is a snapshot of a [Child].
type State struct {
	Wanted bool // the application should be running
	// PID is the ID of the application's top-level process, or 0 if it is not running. PID is cleared as soon
	// as the process is told to stop, without waiting for its exit.
	PID   int
	Run   uint64    // number of starts so far, which identifies the current or last run
	Since time.Time // when the application last started, exited or failed to start
	// Recycled means that the current run continues one that has finished normally; see Config.Recycles.
	Recycled bool

	Restarts uint64 // number of calls to [Child.Restart]
	// Applied counts the calls to [Child.Restart] that have taken effect. It is less than the Restarts field
	// while a restart is pending.
	Applied uint64
	// Trial is true from the deploy of a new application version until that version has proved healthy. If the
	// application fails during that time, it is restarted with back-off and the node keeps running.
	// [Child.Restart] starts a trial, and [Child.Confirm] ends it.
	Trial bool

	// Failures counts how many times in a row the application has exited on its own or failed to start. An exit
	// caused by a signal that the node forwarded does not count. The count is reset by Restart, and once the
	// application has stayed up for 30 seconds.
	Failures   int
	Failure    string // describes the most recent failure; empty if Failures is 0
	BackingOff bool   // the last run has failed, and the next one has not started yet

	output, failedOutput *tail
}

// Output returns the end of the application's stdout and stderr. If the application has failed recently, the
// text comes from the last failed run instead of the current one. Output is recorded only if Config.Supervise
// is set or [Child.Restart] has been called.
func (s State) Output() string {
	if s.Failures > 0 {
		return s.failedOutput.String()
	}
	return s.output.String()
}

// State returns the current state, and a channel that is closed when it changes.
func (c *Child) State() (State, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.state
	s.Wanted = c.wanted.Runs
	return s, c.change.Next()
}

// Restart deploys a new version of the application: all later starts use the given program. If the application
// should be running, Restart also requests an immediate restart and returns true. It does not block.
//
// Normally the node shuts down when its application fails, but a bad deploy must not cause that. So a version
// that is started by this restart is on trial: if it fails, it is retried with back-off. [Child.Confirm] ends
// the trial.
func (c *Child) Restart(program Program) (restarting bool) {
	c.set(func() {
		c.program, restarting = program, c.wanted.Runs
		c.state.Restarts++
		c.state.Trial, c.state.Failures, c.state.Failure, c.state.BackingOff = restarting, 0, "", false
	})
	return restarting
}

// Confirm marks a newly deployed version of the application as healthy, which ends the trial period that
// [Child.Restart] began. During the trial, the application is restarted after every crash. Afterward, that
// happens only if Config.Supervise is set.
//
// The argument identifies the process that was found healthy; see [State.Run]. Confirm does nothing if that
// process has exited, or if it started before the latest deploy.
func (c *Child) Confirm(run uint64) {
	c.set(func() {
		if s := &c.state; s.Run == run && s.PID != 0 && s.Applied == s.Restarts {
			s.Trial = false
		}
	})
}

// exitCause is the reason why a run of the application ended.
type exitCause int

const (
	exited    exitCause = iota // the application exited on its own, or could not be started
	stopped                    // the application was told to stop
	signaled                   // a signal that the node forwarded to the application ended it
	recycled                   // the application exited in order to be restarted; see Config.Recycles
	displaced                  // the application exited beside a new release on trial; see [Child.noteDisplaced]
)

// finished reports whether a process that has exited after the given time has done its work. A command that exits at once
// has probably printed its usage. One that leaves a process behind has put itself in the background, and immediate restarts
// would pile up its copies.
func (p *process) finished(after time.Duration) bool {
	return p.status == 0 && after >= minRecycledRun && len(proctree.List().StartedBy(p.pid)) == 0
}

// exit describes how one run of the application ended.
type exit struct {
	cause  exitCause
	status int
	err    error // why the application could not be started
	trial  bool  // the application ended while a newly deployed version had not yet proved healthy
	// statusHidden means that the run would count as recycled, but that its command can hide a failure.
	statusHidden bool
}

func (e exit) reason(name string) string {
	if e.err != nil {
		return e.err.Error()
	}
	if e.statusHidden {
		return fmt.Sprintf("the %s exited with status 0, %s", name, hiddenStatusAdvice)
	}
	return fmt.Sprintf("the %s exited with status %d", name, e.status)
}

// recordFailure records that the application exited on its own or could not be started, and returns the delay
// before the next attempt. It ignores the failure if [Child.Restart] has deployed a new version of the
// application in the meantime.
func (c *Child) recordFailure(req request, end exit) (delay time.Duration) {
	c.set(func() {
		s := &c.state
		// The application version that failed has already been replaced. Start its successor without delay.
		if s.Restarts != req.restarts {
			return
		}
		s.Failures++
		s.BackingOff = true
		s.Failure, s.failedOutput, s.Since = end.reason(c.config.Name), s.output, time.Now()
		delay = retryDelay(s.Failures)
	})
	return delay
}

// retryDelay returns the back-off after the given number of consecutive failures. failures must be at least
// 1.
func retryDelay(failures int) time.Duration {
	return backoff.Delay(minRetryDelay, maxRetryDelay, failures-1)
}

// forwardedSignals records when each signal was last forwarded to the running application.
type forwardedSignals map[syscall.Signal]time.Time

// The explain method reports whether one of the forwarded signals probably caused the application's exit. Any
// exit soon after a forwarded SIGHUP counts, because some servers treat SIGHUP as a request to shut down.
func (f forwardedSignals) explain(status int, now time.Time) bool {
	if _, killed := f[syscall.Signal(status-128)]; killed {
		return true
	}
	at, ok := f[syscall.SIGHUP]
	return ok && now.Sub(at) < hangupWindow
}
