package archiving

import (
	"context"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
)

// The access type holds the result of the primary's attempt to open an archive destination for writing. If
// there are no uploads to judge the destination's health by, the node reports this result instead.
type access struct {
	epoch uint64
	err   error
}

// The verdict method reports an archive destination as "ok" or "failing", depending on whether the primary
// could open it for writing. Only an attempt in the given epoch counts, because an older result may be stale.
// Without such an attempt, or on a nil pointer, the state is "unknown".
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
// It does not record a failure. Some callers never retry, so the status could keep showing the failure after
// the destination has recovered.
func (a *Archives) storeForEpoch(ctx context.Context, dest *destination, epoch uint64) (store.Store, error) {
	st, err := dest.writableStore(ctx)
	if err == nil {
		a.accesses[dest.index].Store(&access{epoch: epoch})
	}
	return st, err
}
