package archiving

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/api"
)

// restorableTimeout limits a call to [Archives.Restorable].
const restorableTimeout = 30 * time.Second

// Restorable returns, for each database, the time range available for point-in-time recovery. If the archive
// has gaps, it returns the range after the last gap.
func (a *Archives) Restorable(ctx context.Context) (all []api.Restorable) {
	ctx, cancel := context.WithTimeout(ctx, restorableTimeout)
	defer cancel()
	names := a.Cluster.State().Databases
	byDestination := make([][]api.Restorable, len(a.destinations))
	var listing sync.WaitGroup
	for i, s := range a.destinations {
		listing.Go(func() { byDestination[i] = a.listRestorable(ctx, s.url, names) })
	}
	listing.Wait()
	// Each archive destination has its own restorable time range for a database. Report the range that ends
	// latest.
	for i := range names {
		all = append(all, slices.MaxFunc(byDestination, func(a, b []api.Restorable) int { return a[i].To.Compare(b[i].To) })[i])
	}
	return all
}

// listRestorable is like [Archives.Restorable] for one destination. It returns one result per named database,
// in the same order.
func (a *Archives) listRestorable(ctx context.Context, url string, names []string) (all []api.Restorable) {
	st, err := a.OpenOwned(ctx, url)
	for _, name := range names {
		r := api.Restorable{Database: name}
		if err != nil {
			r.Error = err.Error()
		} else if listing, err := restore.NewSource(st, name).List(ctx); err != nil {
			r.Error = fmt.Sprintf("determine the restorable range: %v", err)
		} else if i := len(listing.Ranges) - 1; i >= 0 {
			r.From, r.To = listing.Ranges[i].FirstTime, listing.Ranges[i].LastTime
		}
		all = append(all, r)
	}
	return all
}
