package database

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// RebuildFromOlder recreates a missing file from another node's older replica and the local log, which must be on the
// timeline. Unlike [Database.RestoreReplica], it keeps the log, because no reachable node has its newest commits. An
// interruption leaves a replica that is behind its log, as any crash can.
func (d *Database) RebuildFromOlder(ctx context.Context, authority walstream.Epoch, dial pull.Dialer, line state.Line) error {
	spool, err := pull.OpenSpool(d.spoolPath(), d.Name)
	if err != nil {
		return err
	}
	defer spool.Close()
	client := pull.NewClient(pull.ClientConfig{Dial: dial, Logger: d.Logger})
	txn, err := client.Repair(ctx, pull.Repair{Database: d.Name, Spool: spool, Progress: d.reportProgress})
	if err != nil {
		return err
	}
	if at, _ := d.TXLog.Floor(d.Name, txn.Post); at != txn.Post {
		return fmt.Errorf("rebuild %s: the local log does not continue from the other replica's position %s", d.Path, txn.Post)
	}
	release, err := d.Gate.Enter(authority)
	if err != nil {
		return err
	}
	defer release()
	if err := d.buildReplica(ctx, txn, spool); err != nil {
		return err
	}
	d.removeSpools()
	repair, err := d.Settle(ctx, line)
	if err == nil && repair {
		err = d.RepairFromLog(ctx)
	}
	return err
}
