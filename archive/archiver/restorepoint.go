package archiver

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
)

// Archiver.Keep creates a restore point, so that the database can later be restored to exactly txid. That
// transaction must be the last one logged.
//
// The method saves the request in the Raft state, where it survives a failover. It does not wait for the upload
// of txid. Until that upload, another call for the same database replaces the request.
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
