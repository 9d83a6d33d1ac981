package daemon

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// earlierVersionStore omits the time of a segment's first commit, as earlier versions do.
type earlierVersionStore struct{ store.Store }

// Stat implements [store.Store].
func (s earlierVersionStore) Stat(ctx context.Context, key string) (store.Object, error) {
	o, err := s.Store.Stat(ctx, key)
	delete(o.Meta, "lsnode-first")
	return o, err
}

// One segment holds rows 2 and 3. Only the log has the time of row 2.
func TestRollbackToATimeKeepsOlderCommits(t *testing.T) {
	testenv.Extended(t, "is slow")
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		cfg := k.config()
		cfg.ArchivePolicy.Segment = time.Hour
		path := cfg.Databases[0].Path
		dbtest.CreateTable(t, path)
		r := start(t, cfg)
		k.archiveRow(r, cfg, 1)
		n := r.node.Load()
		before := n.shared.TXLog.Last("app").TXID
		time.Sleep(20 * time.Second)
		dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
		_, err := n.Sync(t.Context(), "app")
		testenv.Must(t, err)
		second := time.Now()
		time.Sleep(20 * time.Second)
		k.archiveRow(r, cfg, 3)
		after := n.shared.TXLog.Last("app").TXID
		undo, err := n.archives().WrapStore(t.Context(), func(s store.Store) store.Store { return earlierVersionStore{s} })
		testenv.Must(t, err)
		defer undo()

		if back, err := n.Rollback(t.Context(), "app", api.Point{Time: second.Add(-5 * time.Second), Exact: true}, true); err != nil || back.Warning != "" {
			t.Errorf("in a quiet period, the preview is %+v, %v", back, err)
		}
		if back, err := n.Rollback(t.Context(), "app", api.Point{Time: second.Add(2 * time.Second)}, true); err != nil || back.Warning == "" {
			t.Errorf("just after row 2, the preview is %+v, %v, want a warning", back, err)
		}
		late := api.Point{Time: second.Add(10 * time.Second)}
		_, err = n.Rollback(t.Context(), "app", late, false)
		for _, want := range []string{fmt.Sprintf("transaction %d at", before), fmt.Sprintf("transaction %d at", after), "--or-before"} {
			if !errors.Is(err, api.ErrRefused) || !strings.Contains(err.Error(), want) {
				t.Errorf("long after row 2, the rollback returns %v, want a refusal with %q", err, want)
			}
		}
		dbtest.WantRows(t, path, "1 2 3")

		late.Before = true
		if back, err := n.Rollback(t.Context(), "app", late, false); err != nil || back.Warning == "" {
			t.Errorf("with --or-before, the rollback returns %+v, %v, want a warning", back, err)
		}
		dbtest.WantRows(t, path, "1")
	})
}
