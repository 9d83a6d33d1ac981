package child

import (
	"fmt"
	"syscall"
	"time"
)

const (
	// minRetryDelay is the delay before restarting the application after its first failure. The delay doubles
	// with each further failure, up to maxRetryDelay.
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 30 * time.Second
	// stableAfter is how long the application must stay up before its failure count is reset.
	stableAfter = 30 * time.Second
	// hangupWindow is the period after forwarding SIGHUP to the application in which an exit counts as caused
	// by that signal.
	hangupWindow = 2 * time.Second
)

// Program describes how to start the application. The fields have the same meaning as in [Config].
type Program struct {
	Command string
	Dir     string
	Env     []string
}

// State is a snapshot of a [Child].
type State struct {
	Wanted bool      // the application should be running
	PID    int       // ID of the application's top-level process; 0 if it is not running or has been told to stop
	Run    uint64    // number of starts so far, which identifies the current or last run
	Since  time.Time // when the application last started, exited or failed to start

	Restarts uint64 // number of calls to [Child.Restart]
	// Applied is the value that Restarts had when the application last started. It is less than Restarts while
	// a restart is pending.
	Applied uint64
	// Trial is true while a new release of the application is unconfirmed. [Child.Restart] sets it if the
	// application should be running, and [Child.Confirm] clears it. While it is set, a failed application is
	// restarted with back-off instead of making [Child.Run] return.
	Trial bool

	// Failures counts how many times in a row the application has exited on its own or failed to start. An exit
	// caused by a signal that the node forwarded does not count. The count is reset by Restart, and once the
	// application has stayed up for 30 seconds.
	Failures   int
	Failure    string // describes the most recent failure; empty if Failures is 0
	BackingOff bool   // the last run has failed, and the next one has not started yet

	output, failedOutput *tail
}

// Output returns the application's most recent output: that of the last failed run if Failures is above zero,
// and otherwise that of the current run. Output is retained only with Config.Supervise or after a Restart.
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

// Restart sets the program for all later starts of the application. If the application should be running,
// Restart also requests a restart without back-off, and returns true. It does not block.
//
// After that restart and until [Child.Confirm] accepts the new program, a failed application is restarted with
// back-off. A bad release therefore does not stop the node.
func (c *Child) Restart(program Program) (restarting bool) {
	c.set(func() {
		c.program, restarting = program, c.wanted.Runs
		c.state.Restarts++
		c.state.Trial, c.state.Failures, c.state.Failure, c.state.BackingOff = restarting, 0, "", false
	})
	return restarting
}

// Confirm accepts the release that [Child.Restart] deployed. From then on, a failed application is retried only
// with Config.Supervise. The run argument is a value of [State.Run]. Confirm does nothing unless that run
// started after the last Restart and is still running.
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
	exited   exitCause = iota // the application exited on its own, or could not be started
	stopped                   // the application was told to stop
	signaled                  // a signal that the node forwarded to the application ended it
)

// exit describes how one run of the application ended.
type exit struct {
	cause  exitCause
	status int
	err    error // why the application could not be started
	trial  bool  // a new release was still unconfirmed (State.Trial) when the application ended
}

func (e exit) reason() string {
	if e.err != nil {
		return e.err.Error()
	}
	return fmt.Sprintf("the application exited with status %d", e.status)
}

// recordFailure records that the application exited on its own or could not be started, and returns the delay
// before the next attempt. If Restart has been called since req was read, it records nothing and returns 0.
func (c *Child) recordFailure(req request, end exit) (delay time.Duration) {
	c.set(func() {
		s := &c.state
		if s.Restarts != req.restarts { // Do not count a failure of a program that Restart has since replaced.
			return
		}
		s.Failures++
		s.BackingOff = true
		s.Failure, s.failedOutput, s.Since = end.reason(), s.output, time.Now()
		delay = retryDelay(s.Failures)
	})
	return delay
}

// retryDelay returns the back-off after the given number of consecutive failures. failures must be at least
// 1.
func retryDelay(failures int) time.Duration {
	return min(minRetryDelay<<min(failures-1, 16), maxRetryDelay)
}

// forwardedSignals records when each signal was last forwarded to the running application.
type forwardedSignals map[syscall.Signal]time.Time

// explain reports whether a forwarded signal caused an exit with the given status. That is the case if the
// signal killed the application, or if the application exited soon after SIGHUP, which some servers treat as
// a request to shut down.
func (f forwardedSignals) explain(status int, now time.Time) bool {
	if _, killed := f[syscall.Signal(status-128)]; killed {
		return true
	}
	at, ok := f[syscall.SIGHUP]
	return ok && now.Sub(at) < hangupWindow
}
