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

// verdict returns an archive destination's state, "ok" or "failing", from the result of the last attempt to
// open it for writing. The state is "unknown" if no attempt is recorded (the receiver is nil), or if the
// attempt was made in another epoch.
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
// A failure leaves the status unchanged. Not every caller retries, so a recorded failure could stay visible
// long after the problem is gone.
func (a *Archives) storeForEpoch(ctx context.Context, dest *destination, epoch uint64) (store.Store, error) {
	st, err := dest.writableStore(ctx)
	if err == nil {
		a.accesses[dest.index].Store(&access{epoch: epoch})
	}
	return st, err
}
