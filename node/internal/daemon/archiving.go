package daemon

import (
	"context"

	"github.com/lsnode/lsnode/node/api"
)

// Snapshot implements [api.Backend].
func (n *Node) Snapshot(ctx context.Context, name string) (api.Snapshotted, error) {
	return n.archives().Snapshot(ctx, name)
}

// SnapshotToNewDisk implements [api.NewDiskSnapshotter].
func (n *Node) SnapshotToNewDisk(ctx context.Context, name string) (api.Snapshotted, error) {
	return n.archives().SnapshotToNewDisk(ctx, name)
}

// Archived implements [api.ArchiveSyncer].
func (n *Node) Archived(ctx context.Context, name string) error {
	return n.archives().Archived(ctx, name)
}

// TestArchive implements [api.ArchiveTester].
func (n *Node) TestArchive(ctx context.Context, name string) (api.ArchiveTested, error) {
	return n.archives().Test(ctx, name)
}

var (
	_ api.ArchiveSyncer      = (*Node)(nil)
	_ api.ArchiveTester      = (*Node)(nil)
	_ api.NewDiskSnapshotter = (*Node)(nil)
)
