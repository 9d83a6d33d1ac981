package archiving

import (
	"context"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
)

// access is the result of this node's attempt, as primary, to open an archive destination for writing.
// While no database has anything to upload, it is the only evidence that the store accepts this node's
// credentials.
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

// storeForEpoch returns a destination's store for writing in an epoch. It records a successful access for
// the status, but not a failed one. Only [Archives.maintainOwnerRecord] records failures, because its
// retries clear them again.
func (a *Archives) storeForEpoch(ctx context.Context, dest *destination, epoch uint64) (store.Store, error) {
	st, err := dest.writableStore(ctx)
	if err == nil {
		a.accesses[dest.index].Store(&access{epoch: epoch})
	}
	return st, err
}
