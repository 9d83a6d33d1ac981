package daemon

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	fsyncInterval = time.Second
	// fsyncConcurrency lets databases share the file system's journal commits.
	fsyncConcurrency = 16
)

// syncChangedFiles limits the commits that a power failure of the primary can undo on its followers. A node without
// followers leaves the fsyncs to its archiver and to SQLite. It runs until ctx is done.
func (u *upkeep) syncChangedFiles(ctx context.Context) {
	for backoff.Until(ctx, coalesce.After(fsyncInterval)) {
		if u.roles.Session() == nil || len(u.cluster.State().Nodes) < 2 || !u.shared.FileMayOverrideLog() {
			continue
		}
		began := time.Now()
		var group errgroup.Group
		group.SetLimit(fsyncConcurrency)
		for _, name := range u.shared.Unsynced.Names() {
			if d := u.databases.Known(name); d != nil && ctx.Err() == nil {
				group.Go(func() error { d.SyncChanged(ctx); return nil })
			}
		}
		_ = group.Wait() // the goroutines always return nil
		// A disk that cannot keep up is left to the applications for half of the time.
		backoff.Sleep(ctx, time.Since(began))
	}
}
