package quorum

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// inSilentCluster runs test in virtual time with n1's barrier for epoch 7. n1 and n2 have commit 5 of app on disk, and
// no voter responds to requests.
func inSilentCluster(t *testing.T, test func(*testing.T, *Barrier, *fakeVoters)) {
	synctest.Test(t, func(t *testing.T) {
		v := &fakeVoters{ids: []string{"n1", "n2", "n3"}, gate: make(chan struct{})}
		b := NewBarrier(7, "n1", v.list, v.request)
		t.Cleanup(b.Close)
		b.MarkDurable("n1", positionMap{"app": dbtest.At(7, 5)})
		b.MarkDurable("n2", positionMap{"app": dbtest.At(7, 5)})
		test(t, b, v)
	})
}

func confirms(t *testing.T, b *Barrier, db string, pos walstream.Position) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := b.Wait(ctx, t.Context(), db, pos)
	return err == nil
}

// A later leader may have changed the voters.
func TestDeposedPrimaryCountsNoQuorum(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, v *fakeVoters) {
		v.deposed = true
		if got := b.Majority().TXIDs; len(got) > 0 {
			t.Errorf("durable on a quorum: %v", got)
		}
		if confirms(t, b, "app", dbtest.At(7, 5)) {
			t.Error("a sync succeeded")
		}
	})
}

func TestMajorityIsRecomputedForNewVoters(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, v *fakeVoters) {
		before := b.Majority().TXIDs["app"]
		v.ids = append(v.ids, "n4")
		if after := b.Majority().TXIDs["app"]; before != 5 || after != 0 {
			t.Errorf("durable on a quorum: %d with three voters and %d with four; want 5 and 0", before, after)
		}
	})
}

// The node may rejoin with an empty disk.
func TestForgottenNodeDoesNotCountTowardQuorum(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		if b.Forget("n2"); confirms(t, b, "app", dbtest.At(7, 5)) {
			t.Error("a sync succeeded")
		}
	})
}

func TestCommitOfEarlierEpochIsNotConfirmedByItsTXID(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		if holders := b.Holders("app", dbtest.At(6, 4)); len(holders) > 0 {
			t.Errorf("%v have a commit that the failover may have discarded", holders)
		}
	})
}

func TestHoldsRequiresHighestConfirmedCommit(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		b.MarkDurable("n3", positionMap{"app": dbtest.At(7, 4)})
		if !confirms(t, b, "app", dbtest.At(7, 5)) || !confirms(t, b, "app", dbtest.At(7, 4)) {
			t.Fatal("a sync failed")
		}
		if b.Holds(t.Context(), "n3") {
			t.Error("n3 counts as caught up without commit 5")
		}
	})
}

func TestNodeIsRequiredUntilEveryExpectIsReleased(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		first, second := b.Expect(t.Context(), []string{"n3"}), b.Expect(t.Context(), []string{"n3"})
		first()
		first()
		if confirms(t, b, "app", dbtest.At(7, 5)) {
			t.Error("a sync succeeded without n3")
		}
		if second(); !confirms(t, b, "app", dbtest.At(7, 5)) {
			t.Error("a sync failed after the last release")
		}
	})
}

func TestFailedRequestConfirmsOnlyAcknowledgedDatabases(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		b.request = func(_ context.Context, _ string, _ positionMap, _ int, has func(positionMap)) error {
			has(positionMap{"app": dbtest.At(7, 6)})
			return errors.New("the other database is stuck")
		}
		b.MarkDurable("n1", positionMap{"other": dbtest.At(7, 1)})
		if confirms(t, b, "other", dbtest.At(7, 1)) {
			t.Error("a sync succeeded")
		}
	})
}

// unsyncedResponder returns a Responder whose log of app is at end, and not yet on disk.
func unsyncedResponder(t *testing.T) *Responder {
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, log.Close()) })
	cluster := &state.State{Databases: []string{"app"}}
	a := &Responder{
		Shared:      &dbfile.Shared{TXLog: log, Gate: dbfile.NewGate()},
		Ends:        EndsOf(log, func() *state.State { return cluster }),
		OnHeartbeat: func(string, Request) func(*Ends, *Response) { return func(*Ends, *Response) {} },
	}
	moveLog(t, a, end)
	return a
}

func moveLog(t *testing.T, a *Responder, to walstream.Position) {
	testenv.Must(t, a.Shared.TXLog.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Post: to}))
}

// A commit can arrive between the fsync and the response.
func TestResponsesOmitUnsyncedCommits(t *testing.T) {
	a := unsyncedResponder(t)
	if got, err := a.acknowledge(Request{Epoch: 3}, []string{"app"}, nil); err != nil || !got.Positions["app"].IsZero() {
		t.Errorf("acknowledged %v, %v", got.Positions, err)
	}
	if got := a.Ends().Positions; len(got) > 0 {
		t.Errorf("a heartbeat's response would report %v", got)
	}
	got, err := a.firstResponse(t.Context(), "primary", Request{Epoch: 3, Heartbeat: &Heartbeat{}})
	if err != nil || got.Positions["app"] != end {
		t.Errorf("a heartbeat, which syncs the log, got %v, %v", got.Positions, err)
	}
}

// The log is beyond the requested position, but on another timeline.
func TestDiscardedCommitIsNotAcknowledged(t *testing.T) {
	a := unsyncedResponder(t)
	moveLog(t, a, dbtest.At(4, 9))
	if got, err := a.firstResponse(t.Context(), "primary", Request{Epoch: 3, Await: positionMap{"app": end}}); err == nil {
		t.Errorf("acknowledged %v", got.Positions)
	}
}

func TestPromiseEndsStreamOfAcknowledgements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, server := unsyncedResponder(t), rpc.NewServer(slog.New(slog.DiscardHandler))
		a.Handle(server)
		next := dbtest.At(3, 8)
		go func() {
			time.Sleep(streamTimeout / 2)
			a.Shared.Gate.Promise(4)
			moveLog(t, a, next)
		}()
		var last walstream.Position
		_, err := Query(t.Context(), connect(t, server), "n", Request{Epoch: 3, Await: positionMap{"app": end}, More: 5},
			func(r Response) { last = r.Positions["app"] })
		if err == nil || last != end {
			t.Errorf("the stream ended at %s with %v; want %s and an error", last, err, end)
		}
	})
}

func TestPromiseWaitsForResponseInProgress(t *testing.T) {
	a, promised := unsyncedResponder(t), make(chan struct{})
	_, err := a.acknowledge(Request{Epoch: 3, Heartbeat: &Heartbeat{}}, nil, func(*Ends, *Response) {
		go func() { a.Shared.Gate.Promise(4); close(promised) }()
		select {
		case <-promised:
			t.Error("the promise took effect between the epoch check and the response")
		case <-time.After(20 * time.Millisecond):
		}
	})
	testenv.Must(t, err)
	<-promised
}

// A primary takes equal digests as an acknowledgement of all its positions.
func TestDigestCoversEveryPartOfPosition(t *testing.T) {
	epoch, txid, checksum := end, end, end
	epoch.Epoch++
	txid.TXID++
	checksum.Checksum++
	for _, other := range []positionMap{{"app": epoch}, {"app": txid}, {"app": checksum}, {"other": end}, {}} {
		if digest(other) == digest(positionMap{"app": end}) {
			t.Errorf("%v has the digest of app at %s", other, end)
		}
	}
}
