package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Removed databases do not accumulate, and a follower that has missed a pruned removal still learns of it.
func TestRemovedDatabasesAreForgotten(t *testing.T) {
	l, now, pos := New(1, nil), time.Now(), walstream.Position{Epoch: 1, TXID: 1}
	all := func(string) bool { return true }
	live, away := NewTracker(1, all), NewTracker(2, all)
	for i := range 20000 {
		name := fmt.Sprint("tenant", i)
		l.Record(name, Entry{Position: pos})
		live.Apply(l.Since(live.Seen()), now)
		if i == 0 {
			away.Apply(l.Since(away.Seen()), now)
		}
		live.Observe(name, pos, pos)
		l.Record(name, Entry{Down: true})
		live.Observe(name, walstream.Position{}, walstream.Position{})
	}
	if n := len(l.byName); n > maxRemovals*6/5 {
		t.Errorf("the ledger has %d records", n)
	}
	for _, tracker := range []*Tracker{live, away} {
		tracker.Apply(l.Since(tracker.Seen()), now)
		if got := tracker.Check(l.Mark(), now); got != Reached || len(tracker.replicas) > 0 {
			t.Errorf("verdict %v with %d replicas", got, len(tracker.replicas))
		}
	}
}
