package archiving

import (
	"context"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
)

// access records whether this node could use a destination as primary. While no database has anything to upload,
// it is the only evidence that the store accepts this node's credentials.
type access struct {
	epoch uint64
	err   error
}

// verdict returns the destination's state in an epoch: ok, failing, or unknown if no access was recorded in
// that epoch. The receiver may be nil.
func (a *access) verdict(epoch uint64) verdict {
	switch {
	case a == nil || a.epoch != epoch:
		return unknown("the store has not responded to this primary yet")
	case a.err != nil:
		return verdict{State: api.ArchiveFailing, Reason: a.err.Error()}
	}
	return verdict{State: api.ArchiveOK}
}

// storeForEpoch returns the store of a destination for writing in an epoch, and records a success. Only
// [Archives.maintainOwnerRecord] records failures, because it retries until the failure is cleared.
func (a *Archives) storeForEpoch(ctx context.Context, dest *destination, epoch uint64) (store.Store, error) {
	st, err := dest.writableStore(ctx)
	if err == nil {
		a.accesses[dest.index].Store(&access{epoch: epoch})
	}
	return st, err
}
