//go:build linux && cgo

package setup

import "testing"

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
