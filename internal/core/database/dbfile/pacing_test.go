package dbfile

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile/longread"
)

func TestWhichReadsAreUrgent(t *testing.T) {
	for name, c := range map[string]struct {
		change           func(*readFacts)
		periodic, others bool
	}{
		"an application commits":    {func(*readFacts) {}, false, false},
		"the node stops":            {func(f *readFacts) { f.allowed = false }, true, true},
		"a client waits":            {func(f *readFacts) { f.hurried = true }, false, true},
		"no commits":                {func(f *readFacts) { f.committing = false }, false, true},
		"a checkpoint waits":        {func(f *readFacts) { f.checkpointWaits = true }, false, true},
		"a request beside commits":  {func(f *readFacts) { f.requested = true }, false, false},
		"a request, and no commits": {func(f *readFacts) { f.requested, f.committing = true, false }, true, true},
		"a long WAL":                {func(f *readFacts) { f.wal++ }, false, true},
		"little space":              {func(f *readFacts) { f.free = 100 << 20 }, false, true},
	} {
		for kind, want := range map[ReadKind]bool{PeriodicRead: c.periodic, CopyRead: c.others, scanRead: c.others} {
			f := readFacts{kind: kind, allowed: true, committing: true, wal: 48 << 20, free: 1 << 30}
			c.change(&f)
			if f.urgent() != want {
				t.Errorf("%s: a read of kind %d is urgent: %v", name, kind, !want)
			}
		}
	}
}

func TestOnlyLongWaitsHurryReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pacing
		for wait, want := range map[time.Duration]int64{longWait / 2: 0, 2 * longWait: 1} {
			done := p.Waiting()
			time.Sleep(wait)
			during := p.waiting.Load()
			done()
			if after := p.waiting.Load(); during != want || after != 0 {
				t.Errorf("a wait of %v counts as %d clients, and as %d after its end", wait, during, after)
			}
		}
	})
}

func TestRequestedSnapshotYieldsOnlyToCommits(t *testing.T) {
	node := &Shared{Pacing: Pacing{Allowed: func() bool { return true }}}
	p := Pacer{node: node, file: openEmptyTable(t).File, longReads: new(longread.Group)}
	wantUrgent := func(when string, want bool) {
		if got := p.observe(PeriodicRead).urgent(); got != want {
			t.Errorf("%s: urgent = %t, want %t", when, got, want)
		}
	}
	node.Pacing.Requested()()
	wantUrgent("after a request has ended", false)
	defer node.Pacing.Requested()()
	wantUrgent("during a request", true)
	node.Pacing.committed.Store(Clock())
	wantUrgent("after a commit", false)
}
