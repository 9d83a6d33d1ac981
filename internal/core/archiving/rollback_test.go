package archiving

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// A destination is behind unless the log shows that its next commit came after the requested time.
func TestArchiveBehind(t *testing.T) {
	log, err := txlog.Open(t.TempDir(), txlog.Options{Logger: slog.New(slog.DiscardHandler)})
	testenv.Must(t, err)
	defer log.Close()
	at := func(txid walstream.TXID) time.Time { return time.Unix(1e9+int64(txid), 0) }
	h := walstream.Header{Database: "app", Kind: walstream.KindBase, Time: at(5), PageSize: 512, PageCount: 1,
		Post: walstream.Position{Epoch: 1, TXID: 5, Checksum: walstream.ChecksumFlag}}
	testenv.Must(t, log.Base(&h))
	for h.Post.TXID < 7 {
		h.Kind, h.Pre = walstream.KindPages, h.Post
		h.Post.TXID++
		h.Time = at(h.Post.TXID)
		testenv.Must(t, log.Append(&walstream.Txn{Header: h, Pages: walstream.NoPages}, nil))
	}
	for _, tt := range []struct {
		end, time walstream.TXID
		behind    bool
	}{{7, 9, false}, {6, 6, false}, {6, 7, true}, {5, 9, true}, {3, 3, true}} {
		if why := archiveBehind(log, "app", tt.end, at(tt.time)); (why != "") != tt.behind {
			t.Errorf("%+v: %q", tt, why)
		}
	}

	// A commit from the WAL that is not dated can be older than its record, as in the log of an earlier version.
	h.Pre, h.Post.TXID, h.Time, h.WAL.Frame = h.Post, 8, at(60), 1
	testenv.Must(t, log.Append(&walstream.Txn{Header: h, Pages: walstream.NoPages}, nil))
	if archiveBehind(log, "app", 7, at(30)) == "" {
		t.Error("a commit with an unknown time counts as later than the requested time")
	}
}

func TestRollbackRefusals(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"the node cannot serve it": func(t *testing.T, n *testNode) {
			want := func(want error) {
				t.Helper()
				if _, err := n.a.RollBack(n.ctx, "app", api.Point{TXID: 1}, false, nil); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			want(api.ErrNotPrimary)
			n.lead()
			want(api.ErrUnknownDatabase)
			n.commit(dbtest.At(5, 7))
			want(api.ErrNotServed)
			n.session.Archiver = nil
			want(api.ErrRefused)
		},
		"a point of an abandoned history": func(t *testing.T, _ *testNode) {
			wantError(t, new(rollback).checkPoint(&restore.Point{Plan: &restore.Plan{Abandoned: true}}), "was abandoned")
		},
		"the current state cannot be archived": func(t *testing.T, n *testNode) {
			n.lead().commit(dbtest.At(5, 7))
			r := &rollback{d: n.catalog.Known("app"), term: n.session}
			wantError(t, r.flushArchive(n.ctx), "archive the current state")
		},
		"the undone migrations cannot be recorded": func(t *testing.T, n *testNode) {
			n.state.ExtendedTasks = true
			n.state.Tasks = []state.Task{{ID: "migrate", Changes: map[string][]state.Span{"app": {{From: 3, To: 4}}}}}
			n.a.Cluster = withoutQuorum{n}
			wantError(t, newRollbackRecord(n.a, "app", 7, 2).begin(n.ctx), "record the rollback")
		},
	}, testURL)
}

// withoutQuorum is a cluster that commits no command.
type withoutQuorum struct{ Cluster }

func (withoutQuorum) Propose(context.Context, state.Command) error { return context.DeadlineExceeded }
