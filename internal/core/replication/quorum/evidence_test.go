package quorum

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

func TestQuorumMustIncludeThePrimary(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		b.MarkDurable("n2", positionMap{"app": dbtest.At(7, 6)})
		b.MarkDurable("n3", positionMap{"app": dbtest.At(7, 6)})
		if confirms(t, b, "app", dbtest.At(7, 6)) {
			t.Error("a sync succeeded before the primary's fsync")
		}
	})
}

func TestLateAcknowledgementsCountUnlessTheDatabaseIsDeleted(t *testing.T) {
	inSilentCluster(t, func(t *testing.T, b *Barrier, _ *fakeVoters) {
		b.Deleted = func(db string, _ walstream.Position) bool { return db == "deleted" }
		next := dbtest.At(7, 6)
		if b.MarkDurable("n2", positionMap{"deleted": next}) || !b.MarkDurable("n2", positionMap{"app": next}) {
			t.Error("the wrong acknowledgement counts")
		}
		time.AfterFunc(2*lateAfter, func() { b.MarkDurable("n1", positionMap{"app": next}) })
		if !confirms(t, b, "app", next) {
			t.Error("a slow sync failed")
		}
	})
}

func TestResponderReportsMissingCommitAndFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := unsyncedResponder(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		testenv.Must(t, a.Shared.TXLog.Sync(ctx))
		if got, err := a.firstResponse(ctx, "primary", Request{Await: positionMap{"app": dbtest.At(3, 99)}}); err == nil {
			t.Errorf("without the commit: %+v", got)
		}
		closed, err := txlog.Open(t.TempDir(), txlog.Options{})
		testenv.Must(t, err)
		testenv.Must(t, closed.Close())
		a.Shared.TXLog = closed
		if got, err := a.firstResponse(t.Context(), "primary", Request{Epoch: 3, Heartbeat: &Heartbeat{}}); err == nil {
			t.Errorf("without a sync: %+v", got)
		}
	})
}

func TestEndsAreCachedUntilTheClusterStateChanges(t *testing.T) {
	log, cluster := unsyncedResponder(t).Shared.TXLog, &state.State{}
	testenv.Must(t, log.Sync(t.Context()))
	ends := EndsOf(log, func() *state.State { return cluster })
	if first := ends(); ends() != first {
		t.Error("the result is not cached")
	}
	cluster = &state.State{Databases: []string{"app"}}
	if got := ends().Positions; got["app"] != end {
		t.Errorf("after the registration: %v", got)
	}
}

func TestChangesRebuildPositionsUnlessOneWasRemoved(t *testing.T) {
	before := positionMap{"same": end, "moved": end}
	now := positionMap{"same": end, "moved": dbtest.At(4, 9), "new": {}}
	if changed, complete := Changes(before, now); !complete || len(changed) != 2 || !maps.Equal(WithChanges(before, changed), now) {
		t.Errorf("changed %v, complete %t", changed, complete)
	}
	delete(now, "same")
	if _, complete := Changes(before, now); complete {
		t.Error("a removal is not noticed")
	}
}
