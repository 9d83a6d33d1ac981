package testenv

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// Timeout is how long [Eventually] and [Succeeds] wait. It is generous, because only a failing test waits for it.
const Timeout = 2 * time.Minute

// Eventually polls ok until it returns true, and fails the test after [Timeout]. The failure message names the
// condition and includes the results of the describe functions. It works in virtual time too.
func Eventually(t testing.TB, what string, ok func() bool, describe ...func() any) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout) // t.Context is canceled during cleanups
	defer cancel()
	if !Poll(ctx, ok) {
		for _, d := range describe {
			what += fmt.Sprintf("\n%+v", d())
		}
		t.Fatalf("not within %v: %s", Timeout, what)
	}
}

// Succeeds is like [Eventually] for a function that returns an error. A failure reports the last error.
func Succeeds(t testing.TB, what string, try func() error) {
	t.Helper()
	var err error
	Eventually(t, what, func() bool { err = try(); return err == nil }, func() any { return err })
}

// Retry is like [Poll] for a function that returns an error. It returns the last result.
func Retry(ctx context.Context, try func() error) (err error) {
	Poll(ctx, func() bool { err = try(); return err == nil })
	return err
}

// Poll calls ok until it returns true or ctx is done, and returns the last result. The pause grows with the time
// waited and with the duration of a call, so that short waits end promptly and long waits use little CPU.
func Poll(ctx context.Context, ok func() bool) bool {
	for began := time.Now(); ; {
		called := time.Now()
		if ok() {
			return true
		}
		pause := min(time.Millisecond+time.Since(began)/50, 20*time.Millisecond)
		time.Sleep(max(pause, min(4*time.Since(called), 100*time.Millisecond)))
		if ctx.Err() != nil {
			return false
		}
	}
}
