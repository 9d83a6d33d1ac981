package daemon

import "context"

// Backfill implements [httpapi.Changes].
func (n *Node) Backfill(ctx context.Context, db, sink string, tables []string) error {
	return n.feeds.Backfill(ctx, db, sink, tables)
}
