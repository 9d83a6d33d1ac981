package archiving

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"golang.org/x/sync/errgroup"
)

// members returns the members as the archive is to name them.
func (a *Archives) members() (all []owner.Member) {
	for _, m := range a.Cluster.State().Members() {
		all = append(all, owner.Member{Name: m.Name, Address: m.Address})
	}
	return all
}

// Keep has all places name the members whenever they change, until ctx ends.
func (a *Archives) Keep(ctx context.Context) error {
	var all errgroup.Group
	for _, s := range a.places {
		all.Go(func() error { return a.keep(ctx, s) })
	}
	return all.Wait()
}

// keepRetry is the first pause after a destination has failed. It doubles up to ownedFor.
const keepRetry = 2 * time.Second

// keep accesses one destination at the start of the term and whenever the members change. It records a failure for
// status, since an archiver that has nothing to upload does not notice, and retries.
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
