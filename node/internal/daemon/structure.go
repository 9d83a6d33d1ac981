package daemon

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// otherDestinationsWait is how long findRestorePoint waits for further destinations once one has a restore point.
const otherDestinationsWait = time.Second

// findRestorePoint implements [verify.Node].FindRestorePoint.
func (n *Node) findRestorePoint(ctx context.Context, name string, txid walstream.TXID) (walstream.Position, error) {
	archives := n.archives()
	sources := archives.RestoreSources()
	if len(sources) == 0 {
		return walstream.Position{}, restore.ErrNoDatabase
	}
	target := restore.Target{TXID: txid, Before: true, After: n.cluster.State().Deleted[name]}
	point, err := archives.FindIn(ctx, sources, name, target, otherDestinationsWait)
	if err != nil {
		return walstream.Position{}, err
	}
	return point.Position, nil
}
