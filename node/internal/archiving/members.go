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
func (a *Archives) MaintainOwnerRecords(ctx context.Context) error {
	var all errgroup.Group
	for _, s := range a.destinations {
		all.Go(func() error { return a.maintainOwnerRecord(ctx, s) })
	}
	return all.Wait()
}

// ownerRetryDelay is the delay before the first retry of a failed update of an owner record. The delay
// doubles with each failure, up to ownershipTTL.
const ownerRetryDelay = 2 * time.Second

// maintainOwnerRecord updates one destination's owner record at the start of the term and whenever the
// members change. It retries after a failure. It also records the failure for the status, because an
// archiver with nothing to upload would not notice it.
func (a *Archives) maintainOwnerRecord(ctx context.Context, dest *destination) error {
	var recorded []owner.Member
	epoch, retry := a.Cluster.State().Primary.Epoch, ownerRetryDelay
	for {
		changed, wait := a.Cluster.Changed(), ownershipTTL
		if members := a.members(); !slices.Equal(recorded, members) {
			if _, err := a.storeForEpoch(ctx, dest, epoch); err == nil {
				recorded, retry = members, ownerRetryDelay
			} else if ctx.Err() == nil {
				a.accesses[dest.index].Store(&access{epoch: epoch, err: err})
				recorded, changed, wait, retry = nil, nil, retry, min(2*retry, ownershipTTL)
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
