package database

import (
	"context"

	"github.com/lsnode/lsnode/walstream"
)

// Lost reports whether the running follower has found that no host has a replica of the database.
func (d *Database) Lost() bool { return d.lost.Load() }

// noteLoss is called after a seed has failed because its sources lack the database. If the file is gone from all hosts,
// the older ones still have their logs. A new host then starts its own log at the same position, without content, and
// is in the same state as they are. Otherwise it would never count as caught up, and could not be promoted.
func (f *Follower) noteLoss(ctx context.Context) error {
	d := f.Database
	// The survey is expensive, and the first attempts can fail merely because the primary is opening a new database.
	if f.unknown++; f.unknown < nodeSeedAttempts || f.Upstream.Lost == nil || d.Lost() {
		return nil
	}
	end, lost := f.Upstream.Lost(ctx, d.Name)
	if lost && d.TXLog.Last(d.Name).IsZero() {
		release, err := d.Gate.Enter(f.Upstream.Epoch)
		if err != nil {
			return err
		}
		defer release()
		if err := d.rebaseLog(ctx, &walstream.Txn{Header: walstream.Header{Database: d.Name, Post: end}}); err != nil {
			return err
		}
	}
	d.lost.Store(lost)
	return nil
}
