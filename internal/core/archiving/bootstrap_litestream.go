package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/litestream03"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// checkLitestream rejects a new archive that holds a replica of Litestream 0.3. It only warns of such a replica beside an
// existing archive, or if the operator has skipped it. It rejects a replica of version 0.5 unless this node has a database
// file, which the operator may have restored from that replica.
func (r *bootstrapRestore) checkLitestream(ctx context.Context, at restore.Destination) error {
	st, err := at.Open(ctx)
	if err != nil {
		return err
	}
	isNew := len(r.ownership.Owned) == 0 && len(r.archived) == 0
	if isNew && !r.bootstrap.hasDatabaseFile() {
		if err := CheckLitestream05(ctx, st); err != nil {
			return err
		}
	}
	if isNew && !slices.Contains(r.bootstrap.Config.SkipDatabases, litestream03.Directory) {
		return litestream03.CheckNewArchive(ctx, st)
	}
	if exists, _ := litestream03.Exists(ctx, st); exists { // a failure must not prevent a recovery
		r.bootstrap.Logger.Warn("the archive also holds a replica of Litestream 0.3, which is not restored; "+
			"see docs/from-litestream.md", "archive", st.URL())
	}
	return nil
}

// hasDatabaseFile reports whether any database that the operator has specified on this node exists.
func (b *Bootstrap) hasDatabaseFile() bool {
	for name := range b.catalog.Registry.Local() {
		if d := b.catalog.Peek(name); d != nil && !d.Missing() {
			return true
		}
	}
	return false
}

// ErrLitestream05 is wrapped by the refusal of [CheckLitestream05].
var ErrLitestream05 = errors.New("a replica of Litestream 0.5, which a new cluster does not restore")

// CheckLitestream05 returns an error if st holds a replica of Litestream 0.5, and no cluster has claimed it. It is for a
// new cluster without a database file. Its operator probably expects a restore, but the application would start with an
// empty database.
func CheckLitestream05(ctx context.Context, st store.Store) error {
	if replica, err := restore.IsReplica(ctx, st); !replica {
		return err
	}
	if _, err := st.Stat(ctx, layout.ClusterKey); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return fmt.Errorf("--archive needs a new prefix, because %s holds %w; first restore the database from that URL with "+
		`"lsnode restore URL -o PATH" (see docs/from-litestream.md)`, st.URL(), ErrLitestream05)
}
