package replication

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// A heartbeat that was queued is dated by when the primary sent it, not by its arrival.
func TestHeartbeatIsDatedByItsEcho(t *testing.T) {
	start := time.Now()
	ms := func(n int) time.Time { return start.Add(time.Duration(n) * time.Millisecond) }
	tracker, x := newFollowerTracker(), newExchange(start)
	var first, second quorum.Heartbeat
	tracker.describe(&first, "n2", nil, ms(0), ms(0))
	if beat := x.date(&first, ms(50)); !beat.Sampled.IsZero() {
		t.Errorf("the first heartbeat is dated %s", beat.Sampled)
	}
	resp := response{Equal: true}
	x.answer(&first, nil, &resp, ms(50))
	tracker.recordResponse("n2", nil, nil, resp, ms(80))
	tracker.describe(&second, "n2", nil, ms(200), ms(210))
	if beat := x.date(&second, ms(9000)); !beat.Sampled.Equal(ms(170)) || !beat.ClockAt.Equal(ms(180)) {
		t.Errorf("sampled after %s, want 200ms less the response's delay of 30ms", beat.Sampled.Sub(start))
	}
	if beat := newExchange(start).date(&second, ms(9000)); !beat.Sampled.IsZero() {
		t.Error("the stamp of another process is accepted")
	}
}

// loggedEnds is a log with many databases, of which the test moves the positions.
type loggedEnds struct {
	log  *txlog.Log
	ends func() *quorum.Ends
}

func newLoggedEnds(t *testing.T, cluster *state.State) loggedEnds {
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, log.Close()) })
	return loggedEnds{log, quorum.EndsOf(log, func() *state.State { return cluster })}
}

func (l loggedEnds) move(t *testing.T, name string, txid int) {
	testenv.Must(t, l.log.Base(&walstream.Header{Database: name, Kind: walstream.KindBase, Post: dbtest.At(1, walstream.TXID(txid))}))
}

// Each side learns the other's exact positions from the changes, despite lost messages and restarts. The messages stay
// small although the follower lacks most databases, as with --take.
func TestHeartbeatsCarryOnlyChanges(t *testing.T) {
	seed := testenv.Seed(t)
	r, cluster := rand.New(rand.NewPCG(seed, 0)), &state.State{}
	primary, follower := newLoggedEnds(t, cluster), newLoggedEnds(t, cluster)
	for i := range 200 {
		cluster.Databases = append(cluster.Databases, fmt.Sprint("db", i))
		if primary.move(t, cluster.Databases[i], 1); i < 50 {
			follower.move(t, cluster.Databases[i], 1)
		}
	}
	testenv.Must(t, follower.log.Sync(t.Context()))
	tracker, x, calm := newFollowerTracker(), newExchange(time.Now()), 0
	for round := 2; round < 60; round++ {
		primary.move(t, cluster.Databases[r.IntN(200)], round)
		follower.move(t, cluster.Databases[r.IntN(50)], round)
		testenv.Must(t, primary.log.Sync(t.Context()))
		fault := r.IntN(16)
		if fault != 0 { // Without the sync, the moved database has no durable position.
			testenv.Must(t, follower.log.Sync(t.Context()))
		}
		if calm++; fault < 4 {
			calm = 0
		}
		sent, own := primary.ends(), follower.ends().Positions
		beat, resp := &quorum.Heartbeat{Digest: sent.Digest()}, response{Positions: own}
		tracker.describe(beat, "n2", sent.Positions, time.Now(), time.Now())
		switch fault {
		case 1:
			continue // the heartbeat is lost
		case 2:
			x = newExchange(time.Now())
		}
		known := x.answer(beat, own, &resp, time.Now())
		if !maps.Equal(quorum.WithChanges(sent.Positions, known), sent.Positions) || !resp.Resend && len(known) != 200 {
			t.Fatalf("round %d: the follower assumes %v", round, known)
		}
		if fault == 3 {
			continue // the response is lost
		}
		if got := tracker.recordResponse("n2", sent.Positions, nil, resp, time.Now()); !maps.Equal(got, own) {
			t.Fatalf("round %d: the primary assumes %v, want %v", round, got, own)
		}
		if both, _ := json.Marshal([]any{beat, resp}); calm > 2 && len(both) > 500 {
			t.Fatalf("round %d: %d bytes: %s", round, len(both), both)
		}
	}
}

func TestHeartbeatRevealsDatabaseMissingFromState(t *testing.T) {
	l, stale := &FollowerSession{exchange: newExchange(time.Now())}, &state.State{Databases: []string{"app"}}
	own := map[string]walstream.Position{"app": dbtest.At(1, 1)}
	all := map[string]walstream.Position{"app": dbtest.At(1, 1), "new": dbtest.At(1, 1)}
	l.exchange.answer(&quorum.Heartbeat{Positions: all}, own, &response{}, time.Now())
	if got := l.MissingFrom(stale); len(got) != 1 || got[0] != "new" {
		t.Errorf("missing: %v", got)
	}
	l.exchange.answer(&quorum.Heartbeat{}, own, &response{Equal: true}, time.Now())
	if got := l.MissingFrom(stale); got != nil {
		t.Errorf("missing after its deletion: %v", got)
	}
}
