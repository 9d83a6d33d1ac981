package archiving

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
)

// OpenStore opens a place of the archive. Its requests are counted.
func (a *Archives) OpenStore(ctx context.Context, url string) (store.Store, error) {
	return opener.Open(ctx, url, opener.Options{Observer: a.CountRequest, Keys: a.seals})
}

// CountRequest counts one request to the archive's store.
func (a *Archives) CountRequest(r store.Request) { a.Metrics.ArchiveRequests.Count(r) }

// Read opens a place of the archive if it is this cluster's.
func (a *Archives) Read(ctx context.Context, url string) (store.Store, error) {
	st, err := a.OpenStore(ctx, url)
	if err != nil {
		return nil, err
	}
	own, err := owner.Read(ctx, st)
	if err != nil {
		return nil, err
	}
	return st, own.Check(st, a.Cluster.ID(), a.Cluster.State().Began(), a.Keys()...)
}

// openPlaces returns the places of the archive as this node writes to them.
func (a *Archives) openPlaces() (all []*Place) {
	for i, url := range a.Config.Archives() {
		all = append(all, &Place{all: a, url: url, number: i})
	}
	return all
}

// Places returns the places to read from, if they are this cluster's.
func (a *Archives) Places() (all []restore.Place) {
	for _, url := range a.Config.Archives() {
		all = append(all,
			restore.Place{URL: url, Open: func(ctx context.Context) (store.Store, error) { return a.Read(ctx, url) }})
	}
	return all
}

// Find finds the newest point of a database that is not after a target, in the place of the
// archive that has the newest.
func (a *Archives) Find(ctx context.Context, name string, target restore.Target) (*restore.Point, error) {
	return a.FindIn(ctx, a.Places(), name, target, restore.Patience)
}

// FindIn is that in places of which may be known more than in those of the configuration.
func (a *Archives) FindIn(ctx context.Context, places []restore.Place, name string, target restore.Target,
	patience time.Duration) (*restore.Point, error) {
	p, rest, err := restore.Newest(ctx, places, name, target, patience)
	for _, why := range rest {
		a.unserved(name, why)
	}
	return p, err
}

// Use has read read a point, or where its place turns out to be damaged that of another one.
func (a *Archives) Use(ctx context.Context, p *restore.Point, read func(*restore.Point) error) error {
	return p.Use(ctx, func(why error) { a.unserved(p.Plan.Database, why) }, read)
}

func (a *Archives) unserved(name string, why error) {
	a.Shared.Logger.Warn("a place of the archive does not serve: another one does", "database", name, "reason", why)
}

// recovery returns what the cluster knows of its last recovery, for the archive's record of its owner.
func (a *Archives) recovery() owner.Recovery {
	s := a.Cluster.State()
	return owner.Recovery{Epoch: s.Recovered, At: s.RecoveredAt, Lived: a.Cluster.LivedThrough, Joined: s.HasJoined}
}

// shareFloor has a place that was away when the cluster began anew from another one go on above the
// same epoch: a former life of the cluster is shut out of all then.
func (a *Archives) shareFloor(ctx context.Context, st store.Store) error {
	if len(a.places) < 2 {
		return nil
	}
	own, err := owner.Read(ctx, st)
	if err != nil {
		return err
	}
	a.Floor.Raise(own.Floor)
	if floor := a.Floor.Load(); own.Floor < floor {
		if err := own.Raise(ctx, st, floor); err != nil && !errors.Is(err, store.ErrChanged) {
			return err
		}
	}
	return nil
}

// Highest is a number that only grows. It is safe for concurrent use.
type Highest struct{ atomic.Uint64 }

func (h *Highest) Raise(to uint64) {
	for {
		is := h.Load()
		if is >= to || h.CompareAndSwap(is, to) {
			return
		}
	}
}
