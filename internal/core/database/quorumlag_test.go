package database

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

func TestQuorumLagFollowsTheOldestMissingCommit(t *testing.T) {
	var lag QuorumLag
	const last = 2000
	madeAt := func(txid walstream.TXID) time.Time { return time.UnixMilli(int64(txid) * 100) }
	for txid := walstream.TXID(1); txid <= last; txid++ {
		lag.add("app", txid, madeAt(txid))
	}
	if n := len(lag.lacking["app"].samples); n > maxLagSamples {
		t.Errorf("%d samples, want at most %d", n, maxLagSamples)
	}
	if lag.Stuck("app", madeAt(100)) || !lag.Stuck("app", madeAt(111)) {
		t.Error("the database did not become stuck between 10 and 11 s after its first commit")
	}
	for _, tt := range []struct {
		durable walstream.TXID
		stuck   bool
	}{{0, true}, {1500, true}, {last - 111, true}, {last - 100, false}, {last, false}} {
		lag.Advance(map[string]walstream.TXID{"app": tt.durable}, madeAt(last))
		if got := lag.Stuck("app", madeAt(last)); got != tt.stuck {
			t.Errorf("with a quorum at %d: stuck is %t", tt.durable, got)
		}
	}
}

func TestQuorumLagForgetsOnlyReplicatedAndDeletedDatabases(t *testing.T) {
	var lag QuorumLag
	now := time.Now()
	for _, name := range []string{"replicated", "deleted", "idle"} {
		lag.add(name, 5, now.Add(-time.Hour))
	}
	lag.add("new", 1, now)
	lag.Advance(map[string]walstream.TXID{"replicated": 5, "idle": 4}, now)
	if len(lag.lacking) != 2 || !lag.Stuck("idle", now) || lag.lacking["new"] == nil {
		t.Errorf("got %v, want idle and new", lag.lacking)
	}
}

func TestQuorumLagMovesOnlyWithItsOldestCommit(t *testing.T) {
	var lag QuorumLag
	second := func(n int64) time.Time { return time.Unix(n, 0) }
	want := func(when string, logged bool, movedAt time.Time) {
		t.Helper()
		if got, _ := lag.Of("app"); got.Logged != logged || !got.MovedAt.Equal(movedAt) {
			t.Errorf("%s: got %+v, want logged %t and moved at %v", when, got, logged, movedAt)
		}
	}
	lag.add("app", 5, second(1))
	want("while the primary logs it", false, second(1))
	lag.NoteLogged(map[string]walstream.Position{"app": {TXID: 5}}, second(20))
	want("once it is logged", true, second(20))
	lag.add("app", 6, second(30))
	lag.NoteLogged(map[string]walstream.Position{"app": {TXID: 6}}, second(30))
	lag.Advance(map[string]walstream.TXID{"app": 4}, second(30))
	want("after a later commit", true, second(20))
	lag.Advance(map[string]walstream.TXID{"app": 5}, second(40))
	want("once a quorum has it", true, second(40))
}
