package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestMeterReadsProcessAndChildTimes(t *testing.T) {
	if got, least := processCPUTime(os.Getpid()), time.Microsecond; got < least {
		t.Errorf("this process has used %v, want at least %v", got, least)
	}
	const stat = "17 (a (b) c) S 1 17 17 0 -1 4194560 100 0 0 0 250 50 70 30 20 0 9 0 1 1 1"
	if got := childrenCPUTime(stat); got != time.Second {
		t.Errorf("the children have used %v, want 1s", got)
	}
}

func TestInvocationStopsAtItsText(t *testing.T) {
	for _, test := range []struct {
		script, until string
		succeeds      bool
	}{
		{"echo done", "", true},
		{"echo done; exit 1", "", false},
		{"echo done; exec sleep 1000", "done", true},
		{"echo broken; exit 1", "done", false},
	} {
		command := invocation{argv: []string{"sh", "-c", test.script}, stdout: filepath.Join(t.TempDir(), "output"), until: test.until}
		if _, err := command.run(t.Context()); (err == nil) != test.succeeds {
			t.Errorf("%q: got %v, want success: %t", test.script, err, test.succeeds)
		}
	}
}
