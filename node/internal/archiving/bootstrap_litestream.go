package archiving

import (
	"context"

	"github.com/lsnode/lsnode/archive/litestream03"
	"github.com/lsnode/lsnode/archive/restore"
)

// warnOfLitestream03 warns if a destination also holds a replica of Litestream 0.3, which may have newer data. The
// check is only a hint, so it ignores failed requests.
func (r *bootstrapRestore) warnOfLitestream03(ctx context.Context, at restore.Place) {
	st, err := at.Open(ctx)
	if err != nil {
		return
	}
	if exists, _ := litestream03.Exists(ctx, st); exists {
		r.bootstrap.Logger.Warn("the archive also holds a replica of Litestream 0.3, which is not restored; "+
			"see docs/from-litestream.md", "archive", st.URL())
	}
}
