package archiving

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

// seedTimeout is how long FindSeed waits for the other archive destinations after one has returned a
// restore point.
const seedTimeout = 10 * time.Second

// FindSeed returns the newest archived point of a database, from which a follower restores a new replica.
// The point may be old: the follower fetches later commits from the primary.
func (a *Archives) FindSeed(ctx context.Context, name string) (*restore.Point, error) {
	return a.FindIn(ctx, a.RestoreSources(), name, restore.Target{After: a.Cluster.State().Deleted[name]}, seedTimeout)
}
