package archiving

import (
	"context"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"golang.org/x/sync/errgroup"
)

// FlushEarly uploads the logged commits of the term r without waiting for the archiving interval, as a precaution during a
// shutdown. It reports no failure, because [Archives.FlushOnShutdown] or a successor repeats the upload.
func (a *Archives) FlushEarly(ctx context.Context, r *role.Session) {
	if r.Archiver == nil {
		return
	}
	ctx, cancel := r.Within(ctx)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(finalFlushConcurrency)
	for _, d := range a.Databases.All() {
		if ctx.Err() != nil {
			break
		}
		if !recordedAsArchived(r.Archiver.Status(d.Name), a.TXLog.Last(d.Name), d.SchemaRenewal.Load()) {
			group.Go(func() error { return r.Archiver.Flush(ctx, d.Name) })
		}
	}
	_ = group.Wait() // the archiver logs its failures
}
