package replication

import (
	"fmt"
	"maps"
	"reflect"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

type standings = map[string]walstream.Position

type answer = quorum.Answer

// responseAt returns the heartbeat response of a follower at the given positions.
func stands(at standings) answer { return answer{Positions: at} }

// A follower is caught up if it has the positions of the heartbeat before the last. The transactions of the
// last one may still be in flight.
func TestCaughtUp(t *testing.T) {
	tips := newFollowers()
	now := time.Now()
	if tips.caughtUp("n2") || !tips.wantsPositions("n2") {
		t.Error("before its first answer")
	}
	tips.answered("n2", standings{"app": dbtest.At(1, 5)}, nil, stands(standings{"app": dbtest.At(1, 5)}), now)
	if tips.caughtUp("n2") {
		t.Error("after one tip nothing proves that it keeps up")
	}
	steps := []struct {
		what           string
		sent, stands   standings
		equal          bool
		caughtUp, full bool
	}{
		{"equal", standings{"app": dbtest.At(1, 6)}, nil, true, true, false},
		{"behind the last, not the one before", standings{"app": dbtest.At(1, 9)}, standings{"app": dbtest.At(1, 7)}, false, true, true},
		{"behind the one before", standings{"app": dbtest.At(1, 12)}, standings{"app": dbtest.At(1, 8)}, false, false, true},
		{"again at it", standings{"app": dbtest.At(1, 13)}, standings{"app": dbtest.At(1, 12)}, false, true, true},
		{"another database came", standings{"app": dbtest.At(1, 13), "new": dbtest.At(1, 1)}, standings{"app": dbtest.At(1, 13)}, false, true, true},
		{"and is not there", standings{"app": dbtest.At(1, 13), "new": dbtest.At(1, 1)}, standings{"app": dbtest.At(1, 13)}, false, false, true},
		{"an older epoch", standings{"app": dbtest.At(2, 13), "new": dbtest.At(2, 1)}, standings{"app": dbtest.At(1, 99), "new": dbtest.At(1, 1)}, false, true, true},
		{"does not count", standings{"app": dbtest.At(2, 13), "new": dbtest.At(2, 1)}, standings{"app": dbtest.At(1, 99), "new": dbtest.At(2, 1)}, false, false, true},
	}
	for _, s := range steps {
		answer := stands(s.stands)
		answer.Equal = s.equal
		tips.answered("n2", s.sent, nil, answer, now)
		if got := tips.caughtUp("n2"); got != s.caughtUp {
			t.Errorf("%s: caught up %t", s.what, got)
		}
		if got := tips.wantsPositions("n2"); got != s.full {
			t.Errorf("%s: wants positions %t", s.what, got)
		}
	}
}

func TestCaughtUpEnds(t *testing.T) {
	tips := newFollowers()
	sent := standings{"app": dbtest.At(1, 5)}
	long := time.Now().Add(-10 * interval)
	tips.answered("n2", sent, nil, answer{Equal: true}, long)
	tips.answered("n2", maps.Clone(sent), nil, answer{Equal: true}, long)
	if tips.caughtUp("n2") {
		t.Error("caught up though it has not answered for long")
	}
	tips.answered("n2", sent, nil, answer{Equal: true}, time.Now())
	if !tips.caughtUp("n2") {
		t.Error("not caught up though it answers again")
	}
	tips.reset()
	if tips.caughtUp("n2") {
		t.Error("an earlier term's knowledge was kept")
	}
}

// recordResponse returns only positions that the follower has confirmed as durable.
func TestAnswerSaysWhatIsOnDisk(t *testing.T) {
	tips := newFollowers()
	sent := standings{"app": dbtest.At(3, 9)}
	if got := tips.answered("n2", sent, nil, stands(standings{"app": dbtest.At(3, 7)}), time.Now()); got["app"] != dbtest.At(3, 7) {
		t.Errorf("behind: %v", got)
	}
	if got := tips.answered("n2", sent, nil, answer{Equal: true}, time.Now()); got["app"] != dbtest.At(3, 9) {
		t.Errorf("equal: %v", got)
	}
	if got := tips.answered("n2", sent, nil, answer{}, time.Now()); len(got) != 0 {
		t.Errorf("an answer that can't be read: %v", got)
	}
}

// A heartbeat carries only the quorum TXIDs that the follower has not received yet.
func TestNewsOfSynced(t *testing.T) {
	tips := newFollowers()
	all := map[string]walstream.TXID{"a": 1, "b": 2}
	if got := tips.news("n2", all); len(got) != 2 {
		t.Errorf("first: %v", got)
	}
	tips.answered("n2", nil, all, answer{Equal: true}, time.Now())
	if got := tips.news("n2", map[string]walstream.TXID{"a": 1, "b": 3}); len(got) != 1 || got["b"] != 3 {
		t.Errorf("one has moved: %v", got)
	}
}

// A follower's last reported positions remain visible until followerExpiry has passed.
func TestStandings(t *testing.T) {
	tips := newFollowers()
	tips.answered("n2", standings{"app": dbtest.At(1, 5)}, nil, stands(standings{"app": dbtest.At(1, 3)}), time.Now())
	tips.answered("n3", standings{"app": dbtest.At(1, 5)}, nil, answer{Equal: true}, time.Now())
	tips.answered("n4", standings{"app": dbtest.At(1, 5)}, nil, answer{Equal: true}, time.Now().Add(-followerForgotten))
	want := map[string]standings{"n2": {"app": dbtest.At(1, 3)}, "n3": {"app": dbtest.At(1, 5)}}
	if got := tips.standings(); !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// Voters get a heartbeat in every round. Each read replica gets one at least every maxReplicaRounds rounds,
// however many replicas there are.
func TestListeners(t *testing.T) {
	for replicas, turns := range map[int]int{0: 1, 1: 1, 8: 1, 9: 2, 16: 2, 17: 3, 50: 3, 500: 3} {
		nodes := map[string]state.Node{"self": {}, "voter": {}, "other": {}}
		want := map[string]int{"voter": turns, "other": turns}
		for i := range replicas {
			id := fmt.Sprint("replica", i)
			nodes[id], want[id] = state.Node{Nonvoter: true}, 1
		}
		told := map[string]int{}
		for turn := range turns {
			now := listeners(nodes, "self", 7*turns+turn)
			if most := 2 + (replicas+turns-1)/turns; len(now) > most {
				t.Errorf("%d replicas: %d are told at once, not %d", replicas, len(now), most)
			}
			for _, id := range now {
				told[id]++
			}
		}
		if !maps.Equal(told, want) {
			t.Errorf("%d replicas: told in %d turns: %v", replicas, turns, told)
		}
	}
}
