package daemon

import "context"

// Backfill implements [api.Changes].
func (n *Node) Backfill(ctx context.Context, db, sink string, tables []string) error {
	return n.feeds.Backfill(ctx, db, sink, tables)
}
