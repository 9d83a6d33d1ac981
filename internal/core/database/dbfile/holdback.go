package dbfile

import (
	"context"
	"fmt"
)

// HoldBack makes [Database.ApplyLogged] skip transactions, so that the replica falls behind the log. The caller must
// call resume, which applies them as one transaction.
func (d *Database) HoldBack() (resume func(context.Context) error) {
	d.heldBack.Store(true)
	return func(ctx context.Context) error {
		defer d.heldBack.Store(false)
		last := d.TXLog.Last(d.Name)
		// Finish even if the term has ended, because the database may be closed next. After a crash, Settle does this.
		if err := d.applyRest(context.WithoutCancel(ctx), last); err != nil {
			return fmt.Errorf("apply transactions up to %s: %w", last, err)
		}
		d.Progress.SetVisible(last)
		return nil
	}
}

// HeldBack reports whether [Database.HoldBack] is in effect.
func (d *Database) HeldBack() bool { return d.heldBack.Load() }
