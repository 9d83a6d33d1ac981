package replication

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
)

type positionMap = map[string]walstream.Position

type response = quorum.Response

// responseAt returns the heartbeat response of a follower at the given positions.
func responseAt(at positionMap) response { return response{Positions: at} }

// wantsPositions reports whether the next heartbeat to a follower lists all positions.
func (t *followerTracker) wantsPositions(id string) bool {
	var beat quorum.Heartbeat
	t.describe(&beat, id, positionMap{}, time.Now(), time.Now())
	return beat.Positions != nil
}

// A follower is caught up if it has reached the positions that the previous heartbeat announced. The
// transactions that the latest heartbeat announced may still be in flight.
func TestCaughtUp(t *testing.T) {
	tracker := newFollowerTracker()
	now := time.Now()
	if tracker.caughtUp("n2") || !tracker.wantsPositions("n2") {
		t.Error("before its first answer")
	}
	tracker.recordResponse("n2", positionMap{"app": dbtest.At(1, 5)}, nil, responseAt(positionMap{"app": dbtest.At(1, 5)}), now)
	if tracker.caughtUp("n2") {
		t.Error("after one tip nothing proves that it keeps up")
	}
	steps := []struct {
		what           string
		sent, stands   positionMap
		equal          bool
		caughtUp, full bool
	}{
		{"equal", positionMap{"app": dbtest.At(1, 6)}, nil, true, true, false},
		{"behind the last, not the one before", positionMap{"app": dbtest.At(1, 9)}, positionMap{"app": dbtest.At(1, 7)}, false, true, true},
		{"behind the one before", positionMap{"app": dbtest.At(1, 12)}, positionMap{"app": dbtest.At(1, 8)}, false, false, true},
		{"again at it", positionMap{"app": dbtest.At(1, 13)}, positionMap{"app": dbtest.At(1, 12)}, false, true, true},
		{"another database came", positionMap{"app": dbtest.At(1, 13), "new": dbtest.At(1, 1)}, positionMap{"app": dbtest.At(1, 13)}, false, true, true},
		{"and is not there", positionMap{"app": dbtest.At(1, 13), "new": dbtest.At(1, 1)}, positionMap{"app": dbtest.At(1, 13)}, false, false, true},
		{"an older epoch", positionMap{"app": dbtest.At(2, 13), "new": dbtest.At(2, 1)}, positionMap{"app": dbtest.At(1, 99), "new": dbtest.At(1, 1)}, false, true, true},
		{"does not count", positionMap{"app": dbtest.At(2, 13), "new": dbtest.At(2, 1)}, positionMap{"app": dbtest.At(1, 99), "new": dbtest.At(2, 1)}, false, false, true},
	}
	for _, s := range steps {
		answer := responseAt(s.stands)
		answer.Equal = s.equal
		tracker.recordResponse("n2", s.sent, nil, answer, now)
		if got := tracker.caughtUp("n2"); got != s.caughtUp {
			t.Errorf("%s: caught up %t", s.what, got)
		}
		if got := tracker.wantsPositions("n2"); got != s.full {
			t.Errorf("%s: wants positions %t", s.what, got)
		}
	}
}

func TestCaughtUpEnds(t *testing.T) {
	tracker := newFollowerTracker()
	sent := positionMap{"app": dbtest.At(1, 5)}
	long := time.Now().Add(-10 * heartbeatInterval)
	tracker.recordResponse("n2", sent, nil, response{Equal: true}, long)
	tracker.recordResponse("n2", maps.Clone(sent), nil, response{Equal: true}, long)
	if tracker.caughtUp("n2") {
		t.Error("caught up though it has not answered for long")
	}
	tracker.recordResponse("n2", sent, nil, response{Equal: true}, time.Now())
	if !tracker.caughtUp("n2") {
		t.Error("not caught up though it answers again")
	}
	tracker.reset()
	if tracker.caughtUp("n2") {
		t.Error("an earlier term's knowledge was kept")
	}
}

// The primary learns from a follower's heartbeat response which positions the follower has on disk. It must not
// assume any position that the response does not confirm.
func TestAnswerSaysWhatIsOnDisk(t *testing.T) {
	tracker := newFollowerTracker()
	sent := positionMap{"app": dbtest.At(3, 9)}
	if got := tracker.recordResponse("n2", sent, nil, responseAt(positionMap{"app": dbtest.At(3, 7)}), time.Now()); got["app"] != dbtest.At(3, 7) {
		t.Errorf("behind: %v", got)
	}
	if got := tracker.recordResponse("n2", sent, nil, response{Equal: true}, time.Now()); got["app"] != dbtest.At(3, 9) {
		t.Errorf("equal: %v", got)
	}
	if got := tracker.recordResponse("n2", sent, nil, response{}, time.Now()); len(got) != 0 {
		t.Errorf("an answer that can't be read: %v", got)
	}
}

// Heartbeats tell a follower up to which TXID each database is durable on a quorum. They normally omit a
// database whose TXID has not changed since the follower's last response.
func TestChangedSynced(t *testing.T) {
	tracker := newFollowerTracker()
	all := map[string]walstream.TXID{"a": 1, "b": 2}
	if got := tracker.changedSynced("n2", all); len(got) != 2 {
		t.Errorf("first: %v", got)
	}
	tracker.recordResponse("n2", nil, all, response{Equal: true}, time.Now())
	if got := tracker.changedSynced("n2", map[string]walstream.TXID{"a": 1, "b": 3}); len(got) != 1 || got["b"] != 3 {
		t.Errorf("one has moved: %v", got)
	}
}

// A follower's last reported positions remain visible until followerExpiry has passed.
func TestDurablePositions(t *testing.T) {
	tracker := newFollowerTracker()
	tracker.recordResponse("n2", positionMap{"app": dbtest.At(1, 5)}, nil, responseAt(positionMap{"app": dbtest.At(1, 3)}), time.Now())
	tracker.recordResponse("n3", positionMap{"app": dbtest.At(1, 5)}, nil, response{Equal: true}, time.Now())
	tracker.recordResponse("n4", positionMap{"app": dbtest.At(1, 5)}, nil, response{Equal: true}, time.Now().Add(-followerExpiry))
	want := map[string]positionMap{"n2": {"app": dbtest.At(1, 3)}, "n3": {"app": dbtest.At(1, 5)}}
	if got := tracker.durablePositions(); !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// The primary sends heartbeats in periodic rounds, and every round includes all voting followers. Each
// nonvoting read replica is included at least every maxReplicaRounds rounds, however many replicas there are.
func TestHeartbeatTargets(t *testing.T) {
	for replicas, rounds := range map[int]int{0: 1, 1: 1, 8: 1, 9: 2, 16: 2, 17: 3, 50: 3, 500: 3} {
		nodes := map[string]state.Node{"self": {}, "voter": {}, "other": {}}
		want := map[string]int{"voter": rounds, "other": rounds}
		for i := range replicas {
			id := fmt.Sprint("replica", i)
			nodes[id], want[id] = state.Node{Nonvoter: true}, 1
		}
		received := map[string]int{}
		for round := range rounds {
			now := heartbeatTargets(nodes, "self", 7*rounds+round)
			if most := 2 + (replicas+rounds-1)/rounds; len(now) > most {
				t.Errorf("%d replicas: %d are told at once, not %d", replicas, len(now), most)
			}
			for _, id := range now {
				received[id]++
			}
		}
		if !maps.Equal(received, want) {
			t.Errorf("%d replicas: told in %d turns: %v", replicas, rounds, received)
		}
	}
}

// Heartbeats periodically repeat an unchanged TXID, in case the follower missed it.
func TestSyncedIsRepeated(t *testing.T) {
	tracker := newFollowerTracker()
	all, start, sent := map[string]walstream.TXID{"a": 1}, time.Now(), 0
	for elapsed := time.Duration(0); elapsed < 12*time.Second; elapsed += heartbeatInterval {
		sent += len(tracker.changedSynced("n2", all))
		tracker.recordResponse("n2", nil, all, response{Equal: true}, start.Add(elapsed))
	}
	if sent != 3 {
		t.Errorf("the TXID was sent %d times, want 3", sent)
	}
}

func TestFollowersExpectHeartbeatsAsOftenAsThePrimarySendsThem(t *testing.T) {
	nodes := map[string]state.Node{"primary": {}, "voter": {}, "witness": {Witness: true}}
	for replicas := range 4 * replicasPerRound {
		for _, follower := range heartbeatTargets(nodes, "primary", 0) {
			next := 1
			for next <= maxReplicaRounds && !slices.Contains(heartbeatTargets(nodes, "primary", next), follower) {
				next++
			}
			if got, want := heartbeatSpacing(nodes, "primary", follower), time.Duration(next)*heartbeatInterval; got != want {
				t.Errorf("with %d read replicas, %s expects a heartbeat every %s, want %s", replicas, follower, got, want)
			}
		}
		nodes[fmt.Sprint("replica", replicas)] = state.Node{Nonvoter: true}
	}
}
