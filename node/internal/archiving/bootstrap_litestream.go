package archiving

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/litestream03"
)

// checkLitestream03 rejects a new archive that holds a replica of Litestream 0.3. It only warns of a replica that is
// beside an existing archive, or that the operator has skipped.
func (r *bootstrapRestore) checkLitestream03(ctx context.Context, at restore.Place) error {
	st, err := at.Open(ctx)
	if err != nil {
		return err
	}
	isNew := len(r.ownership.Owned) == 0 && len(r.archived) == 0
	if isNew && !slices.Contains(r.bootstrap.Config.SkipDatabases, litestream03.Directory) {
		return litestream03.CheckNewArchive(ctx, st)
	}
	if exists, _ := litestream03.Exists(ctx, st); exists { // a failure must not prevent a recovery
		r.bootstrap.Logger.Warn("the archive also holds a replica of Litestream 0.3, which is not restored; "+
			"see docs/from-litestream.md", "archive", st.URL())
	}
	return nil
}
