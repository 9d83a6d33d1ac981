//go:build linux

package pty

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Config describes the command that gets a [Terminal].
type Config struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	UID            int // the command's user, who must be able to reopen the terminal, as through /dev/stdout
	// Supervised means that the caller forwards Ctrl-C itself, and that the command must not be suspended. The terminal then
	// does not become the controlling one, which would hang up on the command's children when their parent exits.
	Supervised bool
}

// Terminal is the inner terminal of a command, or of its consecutive runs if it is supervised. The methods of a nil Terminal
// do nothing.
type Terminal struct {
	supervised bool
	isTerminal [3]bool // for each standard stream
	outer      outer
	master     int      // nonblocking; -1 after a hangup
	slave      *os.File // for the command
	// probe is a separate, nonblocking descriptor of the slave, through which the relay observes the command.
	probe   int
	initial unix.Termios // the inner terminal's modes before the command has run
	relay   *relay       // nil until Start
}

// Open returns a new terminal, or nil if the command could not reach any terminal of the caller.
func Open(c Config) (*Terminal, error) {
	streams := [3]*os.File{terminalFile(c.Stdin), terminalFile(c.Stdout), terminalFile(c.Stderr)}
	t := &Terminal{supervised: c.Supervised, master: -1, probe: -1}
	for i, f := range streams {
		t.isTerminal[i] = f != nil
	}
	var found bool
	if t.outer, found = findOuter(streams); !found {
		return nil, nil
	}
	t.outer.keepsSignals = c.Supervised
	t.outer.exclusive = !slices.Contains(t.isTerminal[:], false) && !c.Supervised && t.outer.inForeground()
	err := t.create(c.UID)
	if err == nil {
		err = t.copyModes()
	}
	if err != nil {
		t.Close()
		return nil, fmt.Errorf("create a terminal for the command: %w", err)
	}
	t.copySize()
	return t, nil
}

// terminalFile returns the stream's file if it is a terminal, and otherwise nil.
func terminalFile(stream any) *os.File {
	if f, ok := stream.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

func (t *Terminal) create(uid int) (err error) {
	const flags = unix.O_RDWR | unix.O_NOCTTY | unix.O_CLOEXEC
	if t.master, err = unix.Open("/dev/ptmx", flags|unix.O_NONBLOCK, 0); err != nil {
		return fmt.Errorf("open /dev/ptmx: %w", err)
	}
	number, err := unix.IoctlGetUint32(t.master, unix.TIOCGPTN)
	if err = errors.Join(err, unix.IoctlSetPointerInt(t.master, unix.TIOCSPTLCK, 0)); err != nil {
		return err
	}
	path := "/dev/pts/" + strconv.Itoa(int(number))
	if t.probe, err = unix.Open(path, flags|unix.O_NONBLOCK, 0); err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	slave, err := unix.Open(path, flags, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	t.slave = os.NewFile(uintptr(slave), path)
	return t.slave.Chown(uid, -1)
}

// copyModes gives the inner terminal the user's settings, such as the erase key.
func (t *Terminal) copyModes() error {
	modes, err := unix.IoctlGetTermios(t.probe, unix.TCGETS)
	if err != nil {
		return err
	}
	// In the background or in a pipeline, the present modes may be those of a shell's line editor or a pager.
	if own, err := t.outer.modes(); err == nil && (t.outer.exclusive || echoesLines(own)) {
		modes = own
	}
	if !t.outer.exclusive {
		modes.Oflag &^= unix.OPOST // the outer terminal converts the line endings
	}
	err = unix.IoctlSetTermios(t.probe, unix.TCSETS, modes)
	if err == nil {
		modes, err = unix.IoctlGetTermios(t.probe, unix.TCGETS) // the kernel adjusts some
	}
	if err == nil {
		t.initial = *modes
	}
	return err
}

// copySize resizes the inner terminal, which sends SIGWINCH to the command if the size has changed.
func (t *Terminal) copySize() {
	if size, err := unix.IoctlGetWinsize(t.outer.keyboard, unix.TIOCGWINSZ); err == nil {
		_ = unix.IoctlSetWinsize(t.probe, unix.TIOCSWINSZ, size) // fails only after a hangup
	}
}

// Attach makes cmd start in a new session, with t in place of the standard streams that are terminals. cmd must have a
// SysProcAttr.
func (t *Terminal) Attach(cmd *exec.Cmd) {
	if t == nil {
		return
	}
	if t.isTerminal[0] {
		cmd.Stdin = t.slave
	}
	if t.isTerminal[1] {
		cmd.Stdout = t.slave
	}
	if t.isTerminal[2] {
		cmd.Stderr = t.slave
	}
	attributes := cmd.SysProcAttr
	attributes.Setsid, attributes.Setpgid = true, false
	if t.supervised {
		return
	}
	addLeader(cmd)
	attributes.Setctty, attributes.Ctty = true, slices.Index(t.isTerminal[:], true)
	if attributes.Ctty < 0 { // The command can still prompt for a password on /dev/tty.
		inherited := inheritedFiles()
		attributes.Ctty, cmd.ExtraFiles = firstExtraFD+len(inherited), append(inherited, t.slave)
	}
}

// firstExtraFD is the command's descriptor for the first entry of [exec.Cmd].ExtraFiles.
const firstExtraFD = 3

// inheritedFiles returns the consecutive descriptors from firstExtraFD on that the caller has opened for the command, as with
// "3<file". Any other entries of ExtraFiles would replace them.
func inheritedFiles() (files []*os.File) {
	for fd := uintptr(firstExtraFD); ; fd++ {
		if flags, err := unix.FcntlInt(fd, unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
			return files
		}
		files = append(files, os.NewFile(fd, "inherited"))
	}
}

// Start starts relaying for the command with the given process ID. Later calls have no effect.
func (t *Terminal) Start(pid int) {
	if t != nil && t.relay == nil {
		t.relay = startRelay(t, pid)
	}
}

// Raw reports whether the caller's own messages need a carriage return before each line feed.
func (t *Terminal) Raw() bool { return t != nil && t.outer.exclusive }

// Close relays the remaining output, restores the outer terminal, and cuts off any process that the command has left behind. If
// the user has pressed Ctrl-C or Ctrl-\, it returns that signal, which has reached the command but not the rest of the caller's job.
func (t *Terminal) Close() (keySignal unix.Signal) {
	if t == nil {
		return 0
	}
	if t.relay != nil {
		keySignal = t.relay.stop()
	}
	t.hangUp()
	t.outer.close()
	// These descriptors may be invalid if Open has failed, and buffer nothing.
	_ = unix.Close(t.probe)
	_ = t.slave.Close()
	return keySignal
}

// hangUp makes the inner terminal unusable. The command gets SIGHUP.
func (t *Terminal) hangUp() {
	_ = unix.Close(t.master) // it may be closed already
	t.master = -1
}

// wantsInput reports whether the command is waiting for a line, or has prepared the terminal for a console or a password.
func (t *Terminal) wantsInput() bool {
	if t.isReading() {
		return true
	}
	modes, err := unix.IoctlGetTermios(t.probe, unix.TCGETS)
	return err == nil && modes.Lflag != t.initial.Lflag
}

// isReading reports whether the command is blocked in a read of the terminal.
func (t *Terminal) isReading() bool {
	// An empty, nonblocking read fails only while another read holds the terminal's lock.
	_, err := unix.Read(t.probe, nil)
	return err == unix.EAGAIN
}
