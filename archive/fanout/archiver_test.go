package fanout

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// script specifies, by URL, how long each destination takes to respond and which error it returns.
type script map[string]struct {
	after time.Duration
	err   error
}

func (s script) do(ctx context.Context, p Destination) (walstream.Position, error) {
	select {
	case <-time.After(s[p.URL].after):
		return walstream.Position{TXID: walstream.TXID(s[p.URL].after / time.Second)}, s[p.URL].err
	case <-ctx.Done():
		return walstream.Position{}, ctx.Err()
	}
}

var errFull = errors.New("the disk is full")

// firstSuccess returns as soon as one destination succeeds, and fails only if all of them fail.
func TestFirst(t *testing.T) {
	for _, tt := range []struct {
		name  string
		story script
		want  string // URL of the winning destination, or "" if all fail
		after time.Duration
	}{
		{"the second is quicker", script{"a": {5 * time.Second, nil}, "b": {2 * time.Second, nil}}, "b", 2 * time.Second},
		{"one fails at once", script{"a": {0, errFull}, "b": {2 * time.Second, nil}}, "b", 2 * time.Second},
		{"one never answers", script{"a": {1000 * time.Hour, nil}, "b": {time.Second, nil}}, "b", time.Second},
		{"both fail", script{"a": {time.Second, errFull}, "b": {3 * time.Second, errFull}}, "", 3 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				a := New(Destination{URL: "a"}, Destination{URL: "b"})
				got, err := a.firstSuccess(t.Context(), tt.story.do)
				if got.URL != tt.want || (err == nil) != (tt.want != "") || time.Since(began) != tt.after {
					t.Errorf("place %q after %s, %v; want %q after %s", got.URL, time.Since(began), err, tt.want, tt.after)
				}
				if tt.want == "" && err.Error() != "a: the disk is full\nb: the disk is full" {
					t.Errorf("it says %v", err)
				}
			})
		})
	}
}

// When uploading to several archive destinations, awaitAll waits patiently for the first success, but only
// briefly for the remaining destinations.
func TestAll(t *testing.T) {
	for _, tt := range []struct {
		name    string
		story   script
		lacking int
		failed  bool
		after   time.Duration
	}{
		{"both are quick", script{"a": {1 * time.Second, nil}, "b": {2 * time.Second, nil}}, 0, false, 2 * time.Second},
		{"one hangs", script{"a": {1 * time.Second, nil}, "b": {time.Hour, nil}}, 1, false, 3 * time.Second},
		{"one fails, one is slow", script{"a": {0, errFull}, "b": {6 * time.Second, nil}}, 1, false, 6 * time.Second},
		{"one hangs, one is slow", script{"a": {time.Hour, nil}, "b": {6 * time.Second, nil}}, 1, false, 6 * time.Second},
		{"both hang", script{"a": {time.Hour, nil}, "b": {time.Hour, nil}}, 0, true, 8 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
				defer cancel()
				othersCtx, end := context.WithTimeout(t.Context(), 3*time.Second)
				defer end()
				a := New(Destination{URL: "a"}, Destination{URL: "b"})
				failures, err := a.awaitAll(ctx, othersCtx, tt.story.do)
				if len(failures) != tt.lacking || (err != nil) != tt.failed || time.Since(began) != tt.after {
					t.Errorf("after %s: lacking %v, %v", time.Since(began), failures, err)
				}
			})
		})
	}
}
