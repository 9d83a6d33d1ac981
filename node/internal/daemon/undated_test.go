package daemon

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// wantUnknownTime checks that a rollback to the given time needs --or-before, and then warns.
func wantUnknownTime(t *testing.T, n *Node, at time.Time) {
	t.Helper()
	if _, err := n.Rollback(t.Context(), "app", api.Point{Time: at}, true); !errors.Is(err, api.ErrRefused) ||
		!strings.Contains(err.Error(), "unknown time") {
		t.Errorf("the rollback returns %v, want a refusal because of an unknown time", err)
	}
	if back, err := n.Rollback(t.Context(), "app", api.Point{Time: at, Before: true}, true); err != nil || back.Warning == "" {
		t.Errorf("with --or-before, the preview is %+v, %v, want a warning", back, err)
	}
}

// wantExact checks that an exact rollback to the given time is possible.
func wantExact(t *testing.T, n *Node, at time.Time) {
	t.Helper()
	if back, err := n.Rollback(t.Context(), "app", api.Point{Time: at, Exact: true}, true); err != nil || back.Warning != "" {
		t.Errorf("the preview of an exact rollback is %+v, %v", back, err)
	}
}

// The application commits during the first stop, and not during the second.
func TestCommitDuringAStopHasAnUnknownTime(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	for name, keepsWAL := range map[string]bool{"in the WAL": true, "by page checksum": false} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			k := newTestArchive(t)
			cfg := k.config()
			path := cfg.Databases[0].Path
			dbtest.CreateTable(t, path)
			if keepsWAL {
				dbtest.NewApplication(t, path).Run("SELECT * FROM t;")
			}
			midway := func() time.Time {
				time.Sleep(20 * time.Second)
				defer time.Sleep(20 * time.Second)
				return time.Now()
			}
			k.runOnce(cfg, 1)
			dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
			busyStop := midway()
			r := start(t, cfg)
			k.archiveRow(r, cfg, 3)
			wantUnknownTime(t, r.node.Load(), busyStop)
			r.stop()

			quietStop := midway()
			r = start(t, cfg)
			k.archiveRow(r, cfg, 4)
			idle := midway()
			k.archiveRow(r, cfg, 5)
			wantUnknownTime(t, r.node.Load(), busyStop)
			wantExact(t, r.node.Load(), quietStop)
			wantExact(t, r.node.Load(), idle)

			p, err := restore.Find(t.Context(), k.store, "app", restore.Target{Time: busyStop})
			testenv.Must(t, err)
			if exact, plain := p.Plan.RequireExact(), p.RejectKnownLoss(); exact == nil || plain != nil {
				t.Errorf("a restore returns %v with --exact, and %v without, want only the first to fail", exact, plain)
			}
		})
	}
}

// The successor knows the commits only from its own log and the archive.
func TestLateCommitHasAnUnknownTimeAfterAFailover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost, func(l *life) { l.useArchive(false) })
		s.pass(10 * time.Second)
		idle := time.Now()
		s.pass(time.Second)
		resume := s.stallCapture()
		s.exec("INSERT INTO orders VALUES('late')")
		s.pass(7 * time.Second)
		stalled := time.Now()
		s.pass(time.Second)
		resume()
		former := s.primary
		_, err := former.node().Sync(t.Context(), "app")
		testenv.Must(t, err)
		s.pass(10 * time.Second)
		beforeFailover := time.Now()
		former.crash(true)
		s.await("a successor", func() bool { return s.primary != nil && s.primary != former })
		s.pass(5 * time.Second)

		wantUnknownTime(t, s.primary.node(), stalled)
		wantExact(t, s.primary.node(), idle)
		wantExact(t, s.primary.node(), beforeFailover)
	})
}
