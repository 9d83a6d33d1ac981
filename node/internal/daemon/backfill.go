package daemon

import (
	"context"

	"github.com/lsnode/lsnode/node/api"
)

var _ api.Backfiller = (*Node)(nil)

// Backfill implements [api.Backfiller].
func (n *Node) Backfill(ctx context.Context, db, sink string, tables []string) error {
	return n.feeds.Backfill(ctx, db, sink, tables)
}
