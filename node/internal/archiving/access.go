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

// verdict returns the destination's state according to this access: ok or failing. The state is unknown if a
// is nil or was recorded in another epoch than the given one.
func (a *access) verdict(epoch uint64) verdict {
	switch {
	case a == nil || a.epoch != epoch:
		return unknown("the store has not responded to this primary yet")
	case a.err != nil:
		return verdict{State: api.ArchiveFailing, Reason: a.err.Error()}
	}
	return verdict{State: api.ArchiveOK}
}

// storeForEpoch returns a destination's store for writing in an epoch. On success it records, for the status,
// that the destination is accessible. It does not record a failure, because the caller may never retry and so
// clear it. [Archives.maintainOwnerRecord], which does retry, records its failures itself.
func (a *Archives) storeForEpoch(ctx context.Context, dest *destination, epoch uint64) (store.Store, error) {
	st, err := dest.writableStore(ctx)
	if err == nil {
		a.accesses[dest.index].Store(&access{epoch: epoch})
	}
	return st, err
}
