package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

func TestStopMayOmitOnlyASchemaRenewal(t *testing.T) {
	at := func(txid walstream.TXID) walstream.Position {
		return walstream.Position{Epoch: 2, TXID: txid, Checksum: walstream.Checksum(txid)}
	}
	renewal := &walstream.Header{Pre: at(5), Post: at(6)}
	for _, tt := range []struct {
		archived, last walstream.TXID
		renewal        *walstream.Header
		want           bool
	}{{5, 6, renewal, true}, {6, 6, renewal, true}, {4, 6, renewal, false}, {5, 7, renewal, false}, {5, 6, nil, false}} {
		status := []archiver.Status{{TXID: tt.archived, Checksum: at(tt.archived).Checksum}}
		if got := recordedAsArchived(status, at(tt.last), tt.renewal); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestFlushReportsCommitsThatAreNotArchived(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a stop with a commit to upload": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			n.commit(dbtest.At(5, 7))
			n.session.Archiver.Database("app")
			n.wantRefusal("some commits of app exist only in this node's files", func() error { return n.a.FlushOnShutdown(n.session, 0) })
			if names := n.a.Unarchived(n.session); !slices.Equal(names, []string{"app"}) {
				t.Errorf("unarchived: %v", names)
			}
		},
		"a stop with many databases": func(t *testing.T, n *testNode) {
			n.lead().commit(dbtest.At(5, 7))
			n.session.Archiver.Database("app")
			for i := range maxFinalChecks {
				_, err := n.catalog.Get(fmt.Sprint("idle", i))
				testenv.Must(t, err)
			}
			wantError(t, n.a.FlushOnShutdown(n.session, 0), "some commits of app exist")
		},
		"the stop of one of several voters is not recorded": func(t *testing.T, n *testNode) {
			n.otherVoters = true
			testenv.Must(t, errors.Join(n.lead().claim(), n.a.FlushOnShutdown(n.session, 0)))
			if n.owner().Term.Stopped {
				t.Error("the cluster is recorded as stopped")
			}
		},
		"a clean stop is recorded": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			if testenv.Must(t, n.a.FlushOnShutdown(n.session, 0)); !n.owner().Term.Stopped {
				t.Error("the stop is not recorded")
			}
		},
		"the stop of a replaced primary is not recorded": func(t *testing.T, n *testNode) {
			n.lead().record(termRecord(9, rivalAddress))
			if testenv.Must(t, n.a.FlushOnShutdown(n.session, 0)); n.owner().Term.Stopped {
				t.Error("the rival's term is recorded as stopped")
			}
		},
		"requests that the archiver cannot serve": func(t *testing.T, n *testNode) {
			want := func(want error) {
				t.Helper()
				if err := n.a.WithArchiver(n.ctx, "archive", "app", func(context.Context, *fanout.Archiver) error { return nil }); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			want(api.ErrNotPrimary)
			n.lead()
			want(api.ErrUnknownDatabase)
			n.commit(dbtest.At(5, 7))
			want(api.ErrNotServed) // the WAL may have commits that the log lacks
			n.session.Archiver = nil
			want(api.ErrRefused)
		},
		"a record of migrations that cannot be written": func(t *testing.T, n *testNode) {
			n.state.Tasks = []state.Task{{ID: "migrate"}}
			wantError(t, n.lead().a.FlushTasks(n.ctx), context.DeadlineExceeded.Error())
			n.store().Inject(store.Fault{Err: errOutage})
			n.background(func(ctx context.Context) error { return n.a.MaintainTaskRecords(ctx, n.session) })
			wantError(t, n.a.FlushTasks(n.ctx), errOutage.Error())
			n.store().Inject()
			time.Sleep(2 * maxTaskRetryDelay)
			testenv.Must(t, n.a.FlushTasks(n.ctx))
		},
	}, testURL)
}

func TestOnlyCommitsOfAQuorumAreArchived(t *testing.T) {
	want := func(n *testNode, want error) {
		n.t.Helper()
		if _, err := n.archiverNode().Majority(n.ctx, "app"); !errors.Is(err, want) {
			n.t.Errorf("got %v, want %v", err, want)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the lease has ended": func(t *testing.T, n *testNode) {
			n.lead().commit(dbtest.At(5, 7))
			want(n, nil)
			n.deposed.Store(true)
			want(n, dbfile.ErrDeposed)
		},
		"the log cannot be fsynced": func(t *testing.T, n *testNode) {
			n.lead().commit(dbtest.At(5, 7))
			testenv.Must(t, n.a.TXLog.Close())
			want(n, txlog.ErrClosed)
		},
		"the log is in a successor's epoch": func(t *testing.T, n *testNode) {
			n.lead().commit(dbtest.At(6, 7))
			want(n, dbfile.ErrDeposed)
		},
		"the other voters do not respond": func(t *testing.T, n *testNode) {
			n.lead().commit(dbtest.At(5, 7))
			n.session.Barrier = quorum.NewBarrier(5, "n", func() ([]string, bool) { return []string{"n", "m", "o"}, true },
				func(context.Context, string, map[string]walstream.Position, int, func(map[string]walstream.Position)) error {
					return errOutage
				})
			defer n.session.Barrier.Close()
			ctx, cancel := context.WithTimeout(n.ctx, time.Minute)
			defer cancel()
			if pos, err := n.archiverNode().Majority(ctx, "app"); err == nil {
				t.Errorf("%s may be archived", pos)
			}
		},
	}, testURL)
}

func TestStopSkipsOnlyADatabaseThatEveryDestinationHas(t *testing.T) {
	last := dbtest.At(2, 6)
	for name, other := range map[string]archiver.Status{
		"an earlier commit with the same content": {TXID: 4, Checksum: last.Checksum},
		"other content":    {TXID: 6, Checksum: last.Checksum + 1},
		"a pending upload": {TXID: 6, Checksum: last.Checksum, Since: time.Now()},
	} {
		if recordedAsArchived([]archiver.Status{{TXID: 6, Checksum: last.Checksum}, other}, last, nil) {
			t.Errorf("%s counts as archived", name)
		}
	}
}
