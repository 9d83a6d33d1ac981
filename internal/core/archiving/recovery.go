package archiving

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
)

// ArchivedRecovery checks whether another member of this cluster has run "lsnode recover" and taken over the
// archive. It returns the newest such recovery, or the zero value. If it finds no recovery, it returns the
// errors of any destinations that could not be read.
func (a *Archives) ArchivedRecovery(ctx context.Context) (newest cluster.ArchivedRecovery, err error) {
	owners, errs := make([]owner.Owner, len(a.destinations)), make([]error, len(a.destinations))
	var wg sync.WaitGroup
	for i, p := range a.destinations {
		wg.Go(func() { owners[i], errs[i] = a.readOwner(ctx, p.url) })
	}
	wg.Wait()
	s := a.Cluster.State()
	// Each element of owners is one destination's record of the cluster that owns it. Keep the records that
	// show that another member has taken over with "lsnode recover". Match on the cluster ID, because the token
	// may have changed since that recovery.
	owners = slices.DeleteFunc(owners, func(o owner.Owner) bool {
		return o.Cluster != a.Cluster.ID() || o.Floor > s.Began() || !o.Supersedes(a.recovery(), s.Epoch)
	})
	if len(owners) == 0 {
		return newest, errors.Join(errs...)
	}
	for _, o := range owners {
		if o.Recovered > newest.Epoch {
			newest.Recovery = state.Recovery{Epoch: o.Recovered, At: o.RecoveredAt}
		}
		for _, m := range o.Members {
			newest.Addresses = append(newest.Addresses, m.Address)
		}
	}
	return newest, nil
}

// readOwner returns the owner of a destination, or the zero value if it has none.
func (a *Archives) readOwner(ctx context.Context, url string) (owner.Owner, error) {
	st, err := a.OpenStore(ctx, url)
	if err != nil {
		return owner.Owner{}, err
	}
	o, err := owner.Read(ctx, st)
	if errors.Is(err, owner.ErrNone) {
		return owner.Owner{}, nil
	}
	return o, err
}
