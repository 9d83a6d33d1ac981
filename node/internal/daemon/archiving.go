package daemon

import (
	"context"

	"github.com/lsnode/lsnode/node/api"
)

// Snapshot implements [httpapi.Backend].
func (n *Node) Snapshot(ctx context.Context, name string) (api.Snapshotted, error) {
	return n.archives().Snapshot(ctx, name)
}

// SnapshotToNewDisk implements [httpapi.Backend].
func (n *Node) SnapshotToNewDisk(ctx context.Context, name string) (api.Snapshotted, error) {
	return n.archives().SnapshotToNewDisk(ctx, name)
}

// Archived implements [httpapi.Backend].
func (n *Node) Archived(ctx context.Context, name string) error {
	return n.archives().Archived(ctx, name)
}

// TestArchive implements [httpapi.Backend].
func (n *Node) TestArchive(ctx context.Context, name string) (api.ArchiveTested, error) {
	return n.archives().Test(ctx, name)
}
