package archiving

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
)

// OpenWith opens a destination with the given options.
func (a *Archives) OpenWith(ctx context.Context, url string, options opener.Options) (store.Store, error) {
	if a.Stores != nil {
		return a.Stores(url)
	}
	if a.inherited { // the path may name another disk on this host, where no second archive must appear
		options.Anchor = layout.ClusterKey
	}
	options.Logger = a.Logger
	return opener.Open(ctx, url, options)
}

// OpenStore opens a destination without checking its owner. Requests to it are counted in the metrics.
func (a *Archives) OpenStore(ctx context.Context, url string) (store.Store, error) {
	if a.keyErr != nil {
		return nil, a.keyErr
	}
	return a.OpenWith(ctx, url, opener.Options{Observer: a.CountRequest, Keys: a.encryptionKeys})
}

// CountRequest counts one request to the archive's store.
func (a *Archives) CountRequest(r store.Request) { a.Metrics.ArchiveRequests.Count(r) }

// OpenOwned opens a destination for reading and checks that it belongs to this cluster.
func (a *Archives) OpenOwned(ctx context.Context, url string) (store.Store, error) {
	st, err := a.OpenStore(ctx, url)
	if err != nil {
		return nil, err
	}
	return st, a.checkOwned(ctx, st)
}

// checkOwned returns an error unless st belongs to this cluster.
func (a *Archives) checkOwned(ctx context.Context, st store.Store) error {
	return a.checkOwnedSince(ctx, st, 0)
}

// newDestinations returns a destination for each configured URL, without opening it.
func (a *Archives) newDestinations() (all []*destination) {
	for i, url := range a.Config.Archives() {
		all = append(all, &destination{archives: a, url: url, index: i})
	}
	return all
}

// RestoreSources returns the configured destinations for reading. Opening one fails unless it belongs to
// this cluster.
func (a *Archives) RestoreSources() (all []restore.Destination) {
	for _, url := range a.Config.Archives() {
		all = append(all,
			restore.Destination{URL: url, Open: func(ctx context.Context) (store.Store, error) { return a.OpenOwned(ctx, url) }})
	}
	return all
}

// FindIn searches several archive destinations for a restore point of the named database. It returns the newest
// point that satisfies target. Once one destination has returned a point, FindIn waits up to timeout for the
// others.
func (a *Archives) FindIn(ctx context.Context, sources []restore.Destination, name string, target restore.Target,
	timeout time.Duration) (*restore.Point, error) {
	p, _, err := a.search(ctx, sources, name, target, timeout)
	return p, err
}

// search returns the best restore point of a database for target among the given archive destinations. Along
// with a restore point, it returns the errors of the destinations that it could not use.
func (a *Archives) search(ctx context.Context, sources []restore.Destination, name string, target restore.Target,
	timeout time.Duration) (p *restore.Point, failures []error, err error) {
	search := restore.Search{Timeout: timeout}
	if len(sources) > 1 {
		search.OnWait = func(url string) {
			a.Logger.Info("waiting for an archive destination", "database", name, "archive", url)
		}
	}
	p, failures, err = search.Newest(ctx, sources, name, target)
	for _, why := range failures {
		a.logUnusableDestination(name, why)
	}
	return p, failures, err
}

// ReadPoint passes the restore point p to the read function. If p's destination turns out to be damaged,
// unreadable or stalled, it calls the function again with a restore point from another destination, if there is
// one.
func (a *Archives) ReadPoint(ctx context.Context, p *restore.Point, read func(*restore.Point) error) error {
	return p.Use(ctx, func(why error) { a.logUnusableDestination(p.Plan.Database, why) }, read)
}

func (a *Archives) logUnusableDestination(name string, why error) {
	a.Logger.Warn("cannot use an archive destination; using another one", "database", name, "reason", why)
}

// The recovery method describes the last "lsnode recover" that this node knows of. Callers compare the result
// with the archive's record, to detect that another member has rebuilt the cluster without this node.
func (a *Archives) recovery() owner.Recovery {
	s := a.Cluster.State()
	return owner.Recovery{Epoch: s.Recovered, At: s.RecoveredAt, Lived: a.Cluster.LivedThrough, Joined: s.HasJoined}
}

// syncEpochFloor raises the epoch floor in st to the highest floor that this node has seen.
//
// A restore sets the floor to lock out the old cluster: a cluster that started below that epoch may not write
// to the archive. A destination that was unreachable during the restore still has the old floor.
func (a *Archives) syncEpochFloor(ctx context.Context, st store.Store) error {
	if len(a.destinations) < 2 {
		return nil
	}
	own, err := owner.Read(ctx, st)
	if err != nil {
		return err
	}
	a.EpochFloor.Raise(own.Floor)
	if floor := a.EpochFloor.Load(); own.Floor < floor {
		if err := own.Raise(ctx, st, floor); err != nil && !errors.Is(err, store.ErrChanged) {
			return err
		}
	}
	return nil
}

// HighWaterMark is a number that only increases. It is safe for concurrent use.
type HighWaterMark struct{ atomic.Uint64 }

// Raise sets the value to the argument, unless it is already higher.
func (h *HighWaterMark) Raise(to uint64) {
	for {
		current := h.Load()
		if current >= to || h.CompareAndSwap(current, to) {
			return
		}
	}
}
