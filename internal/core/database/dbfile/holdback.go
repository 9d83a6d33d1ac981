package dbfile

import (
	"context"
	"fmt"
)

// maxHeldBytes limits the pages that one transaction adds to the WAL at the end of a [Database.HoldBack].
const maxHeldBytes = 128 << 20

// HoldBack makes [Database.ApplyLogged] skip transactions, so that the replica falls behind the log. The caller must
// call resume, which merges and applies them.
func (d *Database) HoldBack() (resume func(context.Context) error) {
	d.heldBack.Store(true)
	return func(ctx context.Context) error {
		defer d.heldBack.Store(false)
		// Finish even if the term has ended, because the database may be closed next. After a crash, Settle does this.
		ctx = context.WithoutCancel(ctx)
		for txn, err := range d.TXLog.Merged(d.Name, d.replica.Applied(), maxHeldBytes) {
			if err != nil {
				return fmt.Errorf("apply held-back transactions: %w", err)
			}
			if err := d.applyVisibly(ctx, txn); err != nil {
				return err
			}
		}
		return nil
	}
}

// HeldBack reports whether [Database.HoldBack] is in effect.
func (d *Database) HeldBack() bool { return d.heldBack.Load() }
