//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// journal returns the part of the service's log that journalctl's flags select.
func journal(flags ...string) string {
	log, _ := exec.Command("journalctl", append(flags, "--unit=lsnode", "--output=cat", "--no-pager")...).Output()
	return strings.TrimSpace(string(log))
}

// withJournal appends the end of the service's log to err.
func withJournal(err error) error {
	return fmt.Errorf("%w\nLast lines of \"journalctl -u lsnode\":\n%s", err, journal("--lines=20"))
}

// keepsExiting returns the error for a node that has exited repeatedly since the given time. It ends with the node's own error.
func keepsExiting(since time.Time) error {
	err := withJournal(errors.New("the node keeps exiting"))
	if cause := exitError(journal(fmt.Sprint("--since=@", since.Unix()))); cause != "" {
		return fmt.Errorf("%w\n\nThe node's error: %s", err, cause)
	}
	return err
}

// exitError returns the error with which the node last exited according to the service's log, or "" if it printed none.
func exitError(log string) (cause string) {
	var message string // the last one of the current run; "lsnode once" in the application's command prints earlier ones
	continues := false
	for line := range strings.Lines(log) {
		switch {
		case strings.HasPrefix(line, "lsnode: "):
			message, continues = strings.TrimPrefix(line, "lsnode: "), true
		case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: "):
			message, continues = line, false
		case strings.Contains(line, "Main process exited"):
			if cause = message; !strings.Contains(line, "code=exited") {
				cause = "" // a signal has killed the node
			}
			message, continues = "", false
		case strings.HasPrefix(line, "{"), strings.HasPrefix(line, "lsnode.service: "), strings.HasPrefix(line, `Run "lsnode`):
			continues = false
		case continues:
			message += line
		}
	}
	if !strings.Contains(log, "Main process exited") { // systemd's log level can hide that line
		cause = message
	}
	return strings.TrimSpace(cause)
}
