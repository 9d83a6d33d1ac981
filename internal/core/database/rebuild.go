package database

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
)

// RebuildFromOlder recreates or repairs the file from another node's older replica and the local log, which must be on
// the timeline. Unlike [Database.RestoreReplica], it keeps the log, because no reachable node has its newest commits. An
// interruption leaves a replica that is behind its log, as any crash can.
func (d *Database) RebuildFromOlder(ctx context.Context, authority walstream.Epoch, dial pull.Dialer, line state.Timeline) error {
	spool, err := pull.OpenSpool(d.spoolPath(), d.Name)
	if err != nil {
		return err
	}
	defer spool.Close()
	request := pull.Repair{Database: d.Name, Spool: spool, Progress: d.reportProgress}
	var have *pagesum.Table
	if !d.Missing() && d.File != nil {
		if have, err = d.FileSums(ctx); err != nil {
			return err
		}
		request.Have, request.PageSize = have, d.File.PageSize()
	}
	txn, err := pull.NewClient(pull.ClientConfig{Dial: dial, Logger: d.Logger}).Repair(ctx, request)
	if err != nil {
		return err
	}
	if at, _ := d.TXLog.Floor(d.Name, txn.Post); at != txn.Post {
		return fmt.Errorf("rebuild %s: the local log does not continue from the other replica's position %s", d.Path, txn.Post)
	}
	options, release, err := d.enterToCreate(ctx, authority)
	if err != nil {
		return err
	}
	defer release()
	if have != nil {
		defer d.removeSpools()
		return d.repairWithLog(ctx, have, txn)
	}
	if err := d.buildReplica(ctx, txn, spool, options); err != nil {
		return err
	}
	d.removeSpools()
	repair, err := d.Settle(ctx, line)
	if err == nil && repair {
		err = d.RepairFromLog(ctx)
	}
	return err
}

// repairWithLog applies the pages in which an older replica differs, together with the logged commits that follow it.
// They form one transaction, so that readers never see the older state.
func (d *Database) repairWithLog(ctx context.Context, have *pagesum.Table, older *walstream.Txn) error {
	txn, err := apply.Coalesce(func(yield func(*walstream.Txn, error) bool) {
		if yield(older, nil) {
			d.TXLog.Since(d.Name, older.Post)(yield)
		}
	}, 0)
	if err == nil {
		err = d.BeginRepair(ctx, have, true)
	}
	if err != nil {
		return err
	}
	defer d.LockContent()()
	if err := d.overwriteLocked(ctx, txn); err != nil {
		return err
	}
	d.Counts.Repairs.Inc()
	d.Progress.SetDamaged(0)
	d.Progress.SetVisible(txn.Post)
	return nil
}
