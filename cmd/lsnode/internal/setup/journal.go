//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// journal returns the part of the service's log that journalctl's flags select.
func journal(flags ...string) string {
	log, _ := exec.Command("journalctl", append(flags, "--unit=lsnode", "--output=cat", "--no-pager")...).Output()
	return strings.TrimSpace(string(log))
}

// maxJournalLines is the number of lines of the service's log that an error quotes.
const maxJournalLines = 20

// withJournal appends the end of the service's log to err.
func withJournal(err error) error {
	return withLog(err, strings.Split(journal(fmt.Sprint("--lines=", maxJournalLines)), "\n"))
}

// recordTime matches the part of a log record that differs between repetitions.
var recordTime = lazyregexp.New(`^\{"time":"[^"]*"`)

// withLog appends the last lines of a log to err. A process that keeps failing repeats itself, so withLog quotes only the
// last occurrence of each line.
func withLog(err error, lines []string) error {
	var quoted []string
	seen := map[string]bool{"": true}
	for _, line := range slices.Backward(lines) {
		if key := recordTime.ReplaceAllString(line, ""); !seen[key] && len(quoted) < maxJournalLines {
			seen[key] = true
			quoted = append(quoted, line)
		}
	}
	if len(quoted) == 0 {
		return err
	}
	slices.Reverse(quoted)
	return fmt.Errorf("%w\nLast lines of \"journalctl -u lsnode\":\n%s", err, strings.Join(quoted, "\n"))
}

// exitingError is the error of a wait that has ended because the node keeps exiting.
type exitingError struct {
	error
	withApplication bool // the node exits because its application does, as without --exec-supervise
}

// applicationExit matches an error that ends with the message of child.Ended.
var applicationExit = lazyregexp.New(`(?m)(^|: )the application exited with status \d+$`)

// keepsExiting returns the error for a node that has exited repeatedly since the given time.
func keepsExiting(since time.Time) exitingError {
	log := journal(fmt.Sprint("--since=@", since.Unix()))
	if err := explainExits(log); err != nil {
		return exitingError{error: err, withApplication: applicationExit.MatchString(exitError(log))}
	}
	return exitingError{error: withJournal(errors.New("the node keeps exiting"))}
}

// routineLine matches the node's log records, its hint about usage, and systemd's reports about the service.
var routineLine = lazyregexp.New(`^(\{"|Run "lsnode|lsnode\.service: |(Start|Stopp)(ed|ing) .*lsnode)`)

// explainExits returns an error that ends with the node's own error, or nil if the log has none. Of the remaining log, it
// quotes only what may explain that error, such as the application's output or a stack trace.
func explainExits(log string) error {
	cause := exitError(log)
	if cause == "" {
		return nil
	}
	causeLines := strings.Split(cause, "\n")
	rest := slices.DeleteFunc(strings.Split(log, "\n"), func(line string) bool {
		return routineLine.MatchString(line) || slices.Contains(causeLines, strings.TrimPrefix(line, "lsnode: "))
	})
	return fmt.Errorf("%w\nThe node's error: %s", withLog(errors.New(`the node keeps exiting; see "journalctl -u lsnode"`), rest), cause)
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
