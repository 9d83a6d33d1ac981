package archiving

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"golang.org/x/sync/errgroup"
)

// members returns the cluster's members in the form stored in an owner record.
func (a *Archives) members() (all []owner.Member) {
	for _, m := range a.Cluster.State().Members() {
		all = append(all, owner.Member{Name: m.Name, Address: m.Address})
	}
	return all
}

// MaintainOwnerRecords keeps the member list in every destination's owner record up to date until ctx is
// done.
func (a *Archives) Keep(ctx context.Context) error {
	var all errgroup.Group
	for _, s := range a.places {
		all.Go(func() error { return a.keep(ctx, s) })
	}
	return all.Wait()
}

// ownerRetryDelay is the first delay after a destination has failed. It doubles up to ownershipTTL.
const keepRetry = 2 * time.Second

// maintainOwnerRecord accesses one destination at the start of the term and whenever the members change,
// which updates its owner record. After a failure it retries. It also records the failure for status,
// because an archiver with nothing to upload would not notice it.
func (a *Archives) keep(ctx context.Context, s *Place) error {
	var named []owner.Member
	epoch, retry := a.Cluster.State().Primary.Epoch, keepRetry
	for {
		changed, wait := a.Cluster.Changed(), ownedFor
		if members := a.members(); !slices.Equal(named, members) {
			if _, err := a.use(ctx, s, epoch); err == nil {
				named, retry = members, keepRetry
			} else if ctx.Err() == nil {
				a.accesses[s.number].Store(&access{epoch: epoch, err: err})
				named, changed, wait, retry = nil, nil, retry, min(2*retry, ownedFor)
			}
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return nil
		}
	}
}
