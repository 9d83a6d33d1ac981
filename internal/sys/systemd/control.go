//go:build linux

package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// NeedsRestart reports whether installing the files would change one that the service reads only when it starts.
func NeedsRestart(files []File) bool {
	return slices.ContainsFunc(files, func(f File) bool { return !f.NoRestart && f.Differs() })
}

// Install brings the given files up to date on disk, and makes systemd reread the unit. A running service keeps running.
//
// It writes the files in order and removes files last, so that an interruption never looks like a deletion by the operator.
func Install(files []File) error {
	var write, remove []File
	for _, f := range files {
		switch {
		case !f.Differs():
		case f.Absent:
			remove = append(remove, f)
		default:
			write = append(write, f)
		}
	}
	for _, f := range slices.Concat(write, remove) {
		if err := f.Write(); err != nil {
			return err
		}
	}
	return systemctl("daemon-reload")
}

// Restart restarts the service, and waits for that until ctx is done. The stop and the start are one job of systemd, so
// the service starts again even if this process is killed.
func Restart(ctx context.Context) error {
	var output bytes.Buffer
	cmd := systemctlCommand(&output, "restart", Unit)
	if err := cmd.Start(); err != nil {
		return commandError(cmd, &output, err)
	}
	done := make(chan error, 1)
	go func() { done <- commandError(cmd, &output, cmd.Wait()) }() // ends with the command
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return errors.New(`interrupted; systemd completes the restart with the new settings; to wait for it, run "lsnode setup --await"`)
	}
}

// Enable starts the service unless it is running, and makes it start at boot.
func Enable() error { return systemctl("enable", "--now", Unit) }

// Disable stops the service, and keeps it from starting at boot.
func Disable() error { return systemctl("disable", "--now", Unit) }

func systemctl(args ...string) error {
	var output bytes.Buffer
	cmd := systemctlCommand(&output, args...)
	return commandError(cmd, &output, cmd.Run())
}

// systemctlCommand returns a command in a session of its own, so that neither Ctrl-C nor a hangup ends it before systemd
// has received its request.
func systemctlCommand(output *bytes.Buffer, args ...string) *exec.Cmd {
	cmd := exec.Command("systemctl", args...)
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// commandError adds a command and its output to err, which may be nil.
func commandError(cmd *exec.Cmd, output *bytes.Buffer, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(output.Bytes()))
}
