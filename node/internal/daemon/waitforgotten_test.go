package daemon

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
)

// A cluster that was restored from the archive knows no failover before the archive's last epoch.
func TestWaitForACommitBeforeTheTimelineIsUnconfirmed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.claim()
		k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
		cfg := k.config()
		n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1").node.Load()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := n.roles.WaitVisible(ctx, "app", dbtest.At(3, 2))
		if !errors.Is(err, api.ErrUnconfirmed) || errors.Is(err, api.ErrLineLost) {
			t.Errorf("got error %v, want %v", err, api.ErrUnconfirmed)
		}
	})
}
