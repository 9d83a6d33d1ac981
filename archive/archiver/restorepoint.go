package archiver

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
)

// Keep creates a restore point at txid, which must be the last logged transaction. It makes a segment end
// there, so that a restore can stop exactly at txid even if more transactions are logged before the upload.
//
// Keep does not wait for the upload. It reports the restore point to the cluster, so that the next primary
// honors it after a failover. Only one restore point can be pending: a new one replaces an earlier one that is
// not archived yet.
func (a *Archiver) Keep(ctx context.Context, name string, txid walstream.TXID) error {
	a.mu.Lock()
	d := a.databases[name]
	if d != nil {
		d.plan.restorePoint = txid
	}
	a.mu.Unlock()
	if d == nil {
		return fmt.Errorf("create a restore point for %s: %w", name, ErrUnknown)
	}
	return a.publishReport(ctx, d)
}

// segmentLimit returns the last TXID that the next segment may contain. Its arguments are the last archived
// position and the position to archive up to. The result is normally goal.TXID. If a requested restore point
// lies between the two positions, the segment must end there instead.
func (a *Archiver) segmentLimit(d *Database, from, goal walstream.Position) walstream.TXID {
	a.mu.Lock()
	defer a.mu.Unlock()
	if keep := d.plan.restorePoint; from.TXID < keep && keep < goal.TXID {
		return keep
	}
	return goal.TXID
}
