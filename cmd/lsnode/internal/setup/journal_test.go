//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestExitErrorIsTheLastMessageOfTheLastFinishedRun(t *testing.T) {
	const (
		record = `{"level":"INFO"}` + "\n"
		once   = "lsnode: waiting: for the primary\n"
		exited = "lsnode.service: Main process exited, code=exited, status=1/FAILURE\nStarted lsnode.service.\n"
		killed = "lsnode.service: Main process exited, code=killed, status=9/KILL\n"
	)
	for name, c := range map[string]struct{ log, want string }{
		"restarted":     {"lsnode: old\n" + exited + once + "lsnode: disk full\n" + record + exited + once, "disk full"},
		"several lines": {"lsnode: first\nsecond\nRun \"lsnode run --help\" for usage.\n" + exited, "first\nsecond"},
		"panic":         {once + "panic: bug\ngoroutine 1\n" + exited, "panic: bug"},
		"killed":        {once + killed, ""},
		"quiet systemd": {"lsnode: disk full\n" + record, "disk full"},
		"no journal":    {"", ""},
	} {
		if got := exitError(c.log); got != c.want {
			t.Errorf("%s: exitError() = %q, want %q", name, got, c.want)
		}
	}
}

func TestRepeatedExitPrintsItsErrorOnce(t *testing.T) {
	const (
		before = "Started lsnode.service - Replicated SQLite databases (lsnode).\n" + `{"time":"1","level":"ERROR","error":"damaged"}` + "\n"
		after  = "lsnode.service: Main process exited, code=exited, status=1/FAILURE\nStopped Replicated SQLite databases (lsnode).\n"
		head   = `the node keeps exiting; see "journalctl -u lsnode"` + "\n"
	)
	for run, want := range map[string]string{
		"lsnode: app is damaged\nlogs is damaged\n": head + "The node's error: app is damaged\nlogs is damaged",
		"Traceback\nKeyError\nlsnode: exit 1\n":     head + "Last lines of \"journalctl -u lsnode\":\nTraceback\nKeyError\nThe node's error: exit 1",
		"":                                          "<nil>",
	} {
		if got := fmt.Sprint(explainExits(strings.Repeat(before+run+after, 3))); got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
}

func TestQuotedLogHasTheLastOfEachRepeatedLine(t *testing.T) {
	failure := errors.New("failure")
	lines := []string{"KeyError", `{"time":"1","msg":"exited"}`, "Traceback", "KeyError", `{"time":"2","msg":"exited"}`}
	expectText(t, withLog(failure, lines), ":\nTraceback\nKeyError\n"+lines[4], `!"1"`)
	expectText(t, withLog(failure, []string{""}), "!Last lines")
}
