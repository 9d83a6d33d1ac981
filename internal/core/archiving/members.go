package archiving

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"golang.org/x/sync/errgroup"
)

// members returns the names and addresses of the cluster's permanent members, in the form that the archive's
// cluster.json stores.
func (a *Archives) members() (all []owner.Member) {
	for _, m := range a.Cluster.State().Permanent() {
		member := owner.Member{Name: m.Name, Address: m.Address}
		if m.ID == a.Cluster.Self() && a.Cluster.GossipIP() != m.Address {
			member.IP = a.Cluster.GossipIP()
		}
		all = append(all, member)
	}
	return all
}

// MaintainOwnerRecords keeps the list of cluster members up to date in each destination's owner record, the
// file cluster.json. It runs until ctx is done.
func (a *Archives) MaintainOwnerRecords(ctx context.Context) error {
	var all errgroup.Group
	for _, s := range a.destinations {
		all.Go(func() error { return a.maintainOwnerRecord(ctx, s) })
	}
	return all.Wait()
}

// ownerRetryDelay is the delay before the first retry of a failed update of a destination's cluster.json. The
// delay doubles with each failure, up to ownershipTTL.
const ownerRetryDelay = 2 * time.Second

// maintainOwnerRecord updates one destination's cluster.json when this node becomes primary and whenever the
// cluster's members change. It retries after a failure. It also records the failure for the status, because an
// archiver with nothing to upload would not notice that the destination is failing.
func (a *Archives) maintainOwnerRecord(ctx context.Context, dest *destination) error {
	var recorded []owner.Member
	epoch, retry := a.Cluster.State().Primary.Epoch, backoff.Backoff{Min: ownerRetryDelay, Max: ownershipTTL}
	for {
		changed, wait := a.Cluster.Changed(), ownershipTTL
		if members := a.members(); !slices.Equal(recorded, members) {
			if _, err := a.storeForEpoch(ctx, dest, epoch); err == nil {
				recorded = members
				retry.Reset()
			} else if ctx.Err() == nil {
				a.accesses[dest.index].Store(&access{epoch: epoch, err: err})
				recorded, changed, wait = nil, nil, retry.Next()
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
