//go:build linux

package pty

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"
)

// outer is the caller's terminal.
type outer struct {
	keyboard int
	screen   *os.File
	tty      *os.File // /dev/tty, if it is open
	// exclusive means that no other program writes to the terminal, so that output can be raw too.
	exclusive bool
	// keepsSignals means that Ctrl-C and similar keys keep signaling the caller's job.
	keepsSignals bool
	// saved and raw are the modes before and after taking the keyboard. They are nil unless it is taken.
	saved, raw *unix.Termios
}

// findOuter prefers the standard streams to the controlling terminal. Streams that are not terminals are nil.
func findOuter(streams [3]*os.File) (o outer, found bool) {
	o.tty, _ = os.OpenFile("/dev/tty", os.O_RDWR, 0) // fails without a controlling terminal
	keyboard := cmp.Or(streams[0], o.tty, streams[1], streams[2])
	if keyboard == nil {
		return o, false
	}
	o.keyboard, o.screen = int(keyboard.Fd()), cmp.Or(streams[1], streams[2], o.tty, streams[0])
	return o, true
}

func (o *outer) close() {
	_ = o.tty.Close() // it may be nil, and buffers nothing
}

// modes fails after a hangup.
func (o *outer) modes() (*unix.Termios, error) { return unix.IoctlGetTermios(o.keyboard, unix.TCGETS) }

// echoesLines reports whether the modes are those that a shell leaves for its commands.
func echoesLines(modes *unix.Termios) bool {
	const both = unix.ICANON | unix.ECHO
	return modes.Lflag&both == both
}

// inForeground reports whether this process can use the keyboard without being suspended.
func (o *outer) inForeground() bool {
	group, err := unix.IoctlGetUint32(o.keyboard, unix.TIOCGPGRP)
	return err != nil || int(group) == unix.Getpgrp() // job control applies only to the controlling terminal
}

// hasUnreadLine reports whether the user has entered a visible line that no program has read.
func (o *outer) hasUnreadLine() bool {
	modes, err := o.modes()
	return err == nil && echoesLines(modes) && readable(o.keyboard)
}

func readable(fd int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return n > 0
}

func (o *outer) taken() bool { return o.saved != nil }

// take switches to raw mode. It returns the lines that the user has typed ahead, because that switch would turn a Ctrl-D among
// them into a zero byte.
func (o *outer) take() (typedAhead []byte) {
	saved, err := o.modes()
	if err != nil {
		return nil
	}
	line := make([]byte, chunkSize)
	for saved.Lflag&unix.ICANON != 0 && len(typedAhead) < chunkSize && readable(o.keyboard) {
		n, err := unix.Read(o.keyboard, line)
		if err != nil {
			break
		}
		if typedAhead = append(typedAhead, line[:n]...); n == 0 || line[n-1] != '\n' {
			typedAhead = append(typedAhead, saved.Cc[unix.VEOF])
		}
	}
	raw := *saved
	raw.Iflag &^= unix.ICRNL | unix.IGNCR | unix.INLCR | unix.ISTRIP | unix.IXON
	raw.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.IEXTEN
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 1, 0
	if !o.keepsSignals {
		raw.Lflag &^= unix.ISIG
	}
	if o.exclusive {
		raw.Oflag &^= unix.OPOST
	}
	if unix.IoctlSetTermios(o.keyboard, unix.TCSETS, &raw) == nil {
		o.saved, o.raw = saved, &raw
	}
	return typedAhead
}

// release restores the modes, unless another program has changed them since, or now has the terminal.
func (o *outer) release() {
	if !o.taken() {
		return
	}
	if now, err := o.modes(); err == nil && now.Lflag == o.raw.Lflag && o.inForeground() {
		_ = unix.IoctlSetTermios(o.keyboard, unix.TCSETS, o.saved) // fails only after a hangup
	}
	o.saved, o.raw = nil, nil
}
