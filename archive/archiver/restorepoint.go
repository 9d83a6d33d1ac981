package archiver

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
)

// Keep makes a segment end at txid, so that a restore can stop exactly there even if more transactions are
// logged before the upload. txid must be the last logged transaction, and the transaction passed to the
// previous call must already be archived. Keep does not wait for the store. It reports the restore point to
// the cluster, so that the next primary honors it after a failover.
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

// segmentLimit returns the last TXID that the next segment may contain, when the archive ends at from and is
// to reach goal. That is the TXID of goal, unless a restore point requested by Keep lies between the two.
func (a *Archiver) segmentLimit(d *Database, from, goal walstream.Position) walstream.TXID {
	a.mu.Lock()
	defer a.mu.Unlock()
	if keep := d.plan.restorePoint; from.TXID < keep && keep < goal.TXID {
		return keep
	}
	return goal.TXID
}
