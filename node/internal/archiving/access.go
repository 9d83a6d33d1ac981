package archiving

import (
	"context"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
)

// The access type records whether the primary could open an archive destination for writing. It determines the
// destination's reported health while there is nothing to upload.
type access struct {
	epoch uint64
	err   error
}

// The verdict method reports an archive destination as "ok" or "failing", depending on whether it could be
// opened for writing. The state is "unknown" if no attempt is recorded for the given epoch. The receiver may be
// nil.
func (a *access) verdict(epoch uint64) verdict {
	switch {
	case a == nil || a.epoch != epoch:
		return unknown("the store has not responded to this primary yet")
	case a.err != nil:
		return verdict{State: api.ArchiveFailing, Reason: a.err.Error()}
	}
	return verdict{State: api.ArchiveOK}
}

// storeForEpoch opens an archive destination for writing while this node is primary in the given epoch. On
// success, it marks the destination as accessible in the node's status.
//
// It does not record failures. Only a later success would clear one, and not every caller retries.
func (a *Archives) storeForEpoch(ctx context.Context, dest *destination, epoch uint64) (store.Store, error) {
	st, err := dest.writableStore(ctx)
	if err == nil {
		a.accesses[dest.index].Store(&access{epoch: epoch})
	}
	return st, err
}
