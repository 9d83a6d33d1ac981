//go:build linux

package pty

import (
	"bytes"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/raise"
)

const (
	// pollInterval is how often the relay checks for changes that no descriptor signals, such as a return to the foreground.
	pollInterval = 50 * time.Millisecond
	// unreadTime is how long another program has to read a line, before the line counts as meant for the command.
	unreadTime = 200 * time.Millisecond
	// graceSteps is how many steps a background job has to forward a signal, before its read suspends it again. A clock would
	// also count the time of the suspension.
	graceSteps = 6
	chunkSize  = 4096
	// maxBuffered is more than a terminal buffers. It ends the last output even if a daemon keeps writing.
	maxBuffered = 256 << 10
)

// relay copies between the terminals. One goroutine owns its state and the terminals' modes until done is closed.
type relay struct {
	*Terminal
	group       int // the command's process group
	stopping    chan struct{}
	done        chan struct{}
	suspends    chan os.Signal
	wanted      bool        // the command has wanted input
	mayRequest  bool        // see requestForeground
	readSteps   int         // consecutive steps during which the command has waited for input in the background
	unreadSince time.Time   // when the outer terminal last had no unread line
	pending     []byte      // input for which the inner terminal has had no room yet
	keySignal   unix.Signal // the last signal that Ctrl-C or Ctrl-\ has sent to the command, or 0
	buffer      [chunkSize]byte
}

func startRelay(t *Terminal, pid int) *relay {
	r := &relay{Terminal: t, group: pid, stopping: make(chan struct{}), done: make(chan struct{}), suspends: make(chan os.Signal, 1),
		wanted: t.outer.exclusive, mayRequest: !t.supervised, unreadSince: time.Now()}
	if !t.supervised && !signal.Ignored(unix.SIGTSTP) {
		signal.Notify(r.suspends, unix.SIGTSTP)
	}
	go r.run() // ends at stop
	return r
}

func (r *relay) stop() (keySignal unix.Signal) {
	close(r.stopping)
	<-r.done
	signal.Stop(r.suspends)
	return r.keySignal
}

func (r *relay) run() {
	defer close(r.done)
	defer r.outer.release()
	for {
		select {
		case <-r.stopping:
			for copied := 0; copied < maxBuffered; {
				output := r.readOutput()
				if copied += len(output); len(output) == 0 {
					break
				}
				r.show(output)
			}
			return
		case <-r.suspends:
			r.suspend()
		default:
			r.step()
		}
	}
}

// step copies at most one chunk in each direction.
func (r *relay) step() {
	output := r.readOutput()
	r.observe() // before a password's prompt appears
	r.show(output)
	r.requestForeground()
	fds := []unix.PollFd{{Fd: int32(r.master), Events: unix.POLLIN}, {Fd: -1, Events: unix.POLLIN}}
	if len(r.pending) > 0 {
		fds[0].Events |= unix.POLLOUT
	} else if r.outer.taken() {
		fds[1].Fd = int32(r.outer.keyboard)
	}
	_, _ = unix.Poll(fds, int(pollInterval.Milliseconds())) // after a signal, the next step polls again
	if fds[1].Revents != 0 {
		r.readKeys()
	}
	if len(r.pending) > 0 {
		n, _ := unix.Write(r.master, r.pending) // the next step retries the rest
		r.pending = r.pending[max(n, 0):]
	}
}

// requestForeground suspends a job whose command has shown a prompt in the background. Any use of the keyboard would do the
// same, and sudo grants its terminal only then.
//
// Changed modes count only once per Ctrl-Z, because they may belong to a progress bar or a cleanup. A blocked read counts again
// after graceSteps, because a job that is resumed in the background may have a signal to forward.
func (r *relay) requestForeground() {
	if r.supervised || r.outer.inForeground() {
		r.mayRequest, r.readSteps = false, 0
		return
	}
	if r.readSteps++; !r.isReading() {
		r.readSteps = 0
	}
	hasNewPrompt := r.mayRequest && r.wantsInput()
	if (hasNewPrompt || r.readSteps > graceSteps) && !readable(r.master) {
		r.mayRequest, r.readSteps = false, 0
		_ = unix.Kill(0, unix.SIGTTOU) // a process may always signal its own group
	}
}

func (r *relay) readOutput() []byte {
	n, _ := unix.Read(r.master, r.buffer[:]) // fails if there is none
	return r.buffer[:max(n, 0)]
}

func (r *relay) show(output []byte) {
	if len(output) > 0 {
		_, _ = r.outer.screen.Write(output) // a job that outlives the terminal continues without it
	}
}

// observe takes or releases the keyboard, and passes on the outer terminal's size or its hangup.
func (r *relay) observe() {
	r.copySize()
	switch _, err := r.outer.modes(); {
	case err != nil:
		r.outer.release()
		if r.wantsInput() { // It would wait forever. Other commands continue, as under nohup or disown.
			r.hangUp()
		}
	case !r.outer.inForeground():
		r.outer.release()
		r.unreadSince = time.Now()
	case !r.outer.taken():
		// A command that waits in poll(2) shows no sign of wanting input.
		if !r.isTerminal[0] || !r.outer.hasUnreadLine() {
			r.unreadSince = time.Now()
		}
		if r.wanted = r.wanted || r.wantsInput() || time.Since(r.unreadSince) > unreadTime; r.wanted {
			r.pending = append(r.pending, r.outer.take()...)
		}
	}
}

// readKeys reads input for the command, and acts on the keys that also concern the caller's job.
func (r *relay) readKeys() {
	n, _ := unix.Read(r.outer.keyboard, r.buffer[:]) // observe notices a hangup
	keys := r.buffer[:max(n, 0)]
	if r.signalKey(keys, unix.VINTR) >= 0 {
		r.keySignal = unix.SIGINT
	}
	if r.signalKey(keys, unix.VQUIT) >= 0 {
		r.keySignal = unix.SIGQUIT
	}
	if i := r.signalKey(keys, unix.VSUSP); i >= 0 {
		keys = keys[:i]
		r.outer.release() // the shell may take the terminal as soon as this process's parent is suspended
		_ = unix.Kill(0, unix.SIGTSTP)
		select { // The keyboard must stay released until the signal has arrived.
		case <-r.suspends:
			r.suspend()
		case <-time.After(time.Second): // this process ignores it
		}
	}
	r.pending = append(r.pending, keys...)
}

// signalKey returns the position of a special character in keys, or -1 unless it would signal the command's own process group.
func (r *relay) signalKey(keys []byte, character int) int {
	modes, err := unix.IoctlGetTermios(r.probe, unix.TCGETS)
	const disabled = 0
	if err != nil || modes.Lflag&unix.ISIG == 0 || modes.Cc[character] == disabled {
		return -1
	}
	if group, err := unix.IoctlGetUint32(r.master, unix.TIOCGPGRP); err != nil || int(group) != r.group {
		return -1
	}
	return bytes.IndexByte(keys, modes.Cc[character])
}

// suspend suspends the command and this process, and returns when the caller's shell resumes the job.
func (r *relay) suspend() {
	r.outer.release()
	r.mayRequest = !r.wantsInput() // for a prompt that appears after "bg"
	r.readSteps = 0
	// The kernel would discard SIGTSTP, because the command's parent is in another session. The command may have exited.
	_ = unix.Kill(-r.group, unix.SIGSTOP)
	raise.Default(unix.SIGTSTP)
	_ = unix.Kill(-r.group, unix.SIGCONT)
}
