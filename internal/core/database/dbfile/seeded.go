package dbfile

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
)

// CheckSeeded performs the spot check that a newly created replica needs once. Otherwise the next change of primary
// would perform it, while writers wait. It does nothing for a replica that needs no spot check.
//
// After an error, the caller must run [Database.Settle], which repeats the check and acts on the result.
func (d *Database) CheckSeeded(ctx context.Context) error {
	last := d.TXLog.Last(d.Name)
	if !d.IsOpen() || d.replica.Doubt() != apply.DoubtSome || d.replica.Applied() != last || d.inspect.tableAt(last) == nil {
		return nil
	}
	wrong, err := d.inspect.mismatchedPages(ctx, capture.BelowFenced, samplePages)
	if err != nil {
		return fmt.Errorf("check the new replica %s: %w", d.Path, err)
	}
	if len(wrong) > 0 {
		return fmt.Errorf("check the new replica %s: page %d does not match its checksum", d.Path, wrong[0])
	}
	d.replica.Settle(last)
	return nil
}
