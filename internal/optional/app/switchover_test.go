package app

import (
	"errors"
	"testing"
	"time"
)

func TestJobGetsLessTimeIfTheSwitchoverMayEndAnOutage(t *testing.T) {
	t.Parallel()
	f := newRestartFixture(t, withWorker)
	want := func(when string, grace time.Duration) {
		t.Helper()
		if got := f.JobTimeInSwitchover(); got != grace {
			t.Errorf("%s, the job gets %v, want %v", when, got, grace)
		}
	}
	want("while the site serves", 30*time.Second)
	f.ReportFailedHook(f.epoch(), errors.New("exit status 1"))
	want("after a failed hook", 5*time.Second)
	f.ClearFailedHook()
	if err := f.child.Halt(t.Context()); err != nil {
		t.Fatal(err)
	}
	want("without a healthy application", 5*time.Second)
}
