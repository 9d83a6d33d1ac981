//go:build linux

package pty

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/raise"
)

// When the leader of a session exits, the kernel sends SIGHUP to the terminal's foreground group. If the command were the leader,
// that would end the jobs that it has left in the background. So a copy of this program leads the session, and shares a process
// group with the command. It moves that group to the background before it exits.

const (
	ownProgram = "/proc/self/exe" // works even if the command's user cannot access the binary's directory
	leaderName = "lsnode-terminal"
)

// init runs the leader before a main function can interpret the command's arguments and variables.
func init() {
	if len(os.Args) > 1 && os.Args[0] == leaderName {
		os.Exit(lead(os.Args[1:]))
	}
}

// addLeader makes cmd run under a leader, if every user can execute this program without gaining capabilities. Gaining them would
// remove some variables, and the signal that the leader gets when its parent dies.
func addLeader(cmd *exec.Cmd) {
	_, err := unix.Getxattr(ownProgram, "security.capability", nil)
	hasCapabilities := err == nil
	if info, err := os.Stat(ownProgram); err == nil && info.Mode()&unix.S_IXOTH != 0 && !hasCapabilities {
		cmd.Path, cmd.Args = ownProgram, slices.Concat([]string{leaderName, cmd.Path}, cmd.Args[1:])
	}
}

// lead runs a command, and returns its status as a shell reports it. If the command dies from SIGINT, so does the leader. It must
// run on the main thread, whose exit kills the command.
func lead(argv []string) (status int) {
	caught := []os.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2}
	signals := make(chan os.Signal, len(caught))
	signal.Notify(signals, slices.DeleteFunc(caught, signal.Ignored)...) // the command inherits the ignored ones
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(os.Stderr, "lsnode: start the command:", err)
		return 126
	}
	for range len(signals) { // these may have arrived before the command existed
		_ = cmd.Process.Signal(<-signals) // it may have exited
	}
	go forwardMissed(signals, cmd.Process) // ends with this process
	_ = cmd.Wait()                         // the result is in ProcessState
	leaveForeground()
	ended := cmd.ProcessState.Sys().(syscall.WaitStatus)
	if !ended.Signaled() {
		return ended.ExitStatus()
	}
	if ended.Signal() == unix.SIGINT {
		raise.Default(unix.SIGINT)
	}
	return 128 + int(ended.Signal())
}

// forwardMissed passes on the signals that the command does not get as a member of the leader's group. An interactive shell
// leaves that group, and the kernel reports a hangup only to the leader.
func forwardMissed(signals <-chan os.Signal, command *os.Process) {
	for s := range signals {
		group, err := unix.Getpgid(command.Pid)
		hasLeftGroup := err == nil && group != unix.Getpgrp()
		isHangup := s == unix.SIGHUP && hasHungUp()
		if hasLeftGroup || isHangup {
			_ = command.Signal(s) // it may have exited
		}
	}
}

// hasHungUp reports whether this process has lost its controlling terminal.
func hasHungUp() bool {
	tty, err := os.Open("/dev/tty")
	_ = tty.Close() // it may be nil, and buffers nothing
	return err != nil
}

// leaveForeground gives the terminal to a process group that exits immediately. A session's leader cannot change its own group.
func leaveForeground() {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return // the terminal has hung up
	}
	defer tty.Close()
	successor := exec.Command("/bin/sh", "-c", ":")
	successor.SysProcAttr = &syscall.SysProcAttr{Foreground: true, Ctty: int(tty.Fd())}
	_ = successor.Run() // after a failure, the background jobs get SIGHUP, and the command's status still holds
}
