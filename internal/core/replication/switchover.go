package replication

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sync/errgroup"
)

// SyncWith blocks until the transactions now in this node's log, for all replicated databases, are durable both
// here and on the given node.
func (o *Peers) SyncWith(ctx context.Context, other string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return o.Shared.TXLog.Sync(ctx) })
	group.Go(func() error { return o.AwaitReceived(ctx, other) })
	return group.Wait()
}

// AwaitReceived is like [Peers.SyncWith], but does not wait for this node's disk.
func (o *Peers) AwaitReceived(ctx context.Context, other string) error {
	ends := map[string]walstream.Position{}
	for _, name := range o.Cluster.State().Databases {
		if pos := o.Shared.TXLog.Last(name); !pos.IsZero() {
			ends[name] = pos
		}
	}
	if _, err := quorum.Query(ctx, o.Cluster, other, quorum.Request{Await: ends}, nil); err != nil {
		return fmt.Errorf("wait for the target to catch up: %w", err)
	}
	return nil
}
