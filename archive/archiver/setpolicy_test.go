package archiver

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

// TestSetPolicy checks that a new policy also applies to commits that are already waiting for upload. A policy
// with a different number of compaction levels must be rejected and have no effect.
func TestSetPolicy(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		slow := Policy{Segment: time.Hour, Compaction: []time.Duration{2 * time.Hour, 3 * time.Hour, 4 * time.Hour}}.WithDefaults()
		w.newTerm(slow)
		w.run(time.Minute, time.Second)
		before := w.eventCount(KindSegment) // segments uploaded so far; with an hourly interval, the next minute must add none
		w.run(time.Minute, time.Second)
		if n := w.eventCount(KindSegment); n != before {
			t.Errorf("%d segments in a minute by the slow policy", n-before)
		}
		other := testPolicy()
		other.Compaction = other.Compaction[:1]
		if err := w.archiver.SetPolicy(other); !errors.Is(err, ErrLevels) {
			t.Errorf("fewer levels: %v", err)
		}
		w.run(time.Minute, time.Second)
		if n := w.eventCount(KindSegment); n != before {
			t.Errorf("the refused policy has written %d segments", n-before)
		}
		if err := w.archiver.SetPolicy(testPolicy()); err != nil {
			t.Fatal(err)
		}
		// Under the new policy, the waiting commits are due immediately. Give their upload time to finish.
		time.Sleep(5 * time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		before = w.eventCount(KindSegment)
		w.run(time.Minute, time.Second)
		if n := w.eventCount(KindSegment) - before; n < 25 || n > 61 {
			t.Errorf("%d segments in a minute by the quick policy", n)
		}
		if n := w.eventCount(KindCompaction); n < 1 {
			t.Errorf("%d compactions", n)
		}
	})
}
