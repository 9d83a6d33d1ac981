package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/replication/role"
)

// maxNamedFiles limits the paths in the error of checkNotTaken.
const maxNamedFiles = 3

// checkNotTaken returns an error if another cluster has taken a destination, and none is known to remain. Uploads still
// succeed for up to ownershipTTL after a takeover, so a primary that stops must check this after its last one.
func (a *Archives) checkNotTaken(ctx context.Context, r *role.Session) error {
	var paths []string
	for _, d := range a.Databases.All() {
		if !a.TXLog.Last(d.Name).IsZero() {
			paths = append(paths, d.Path)
		}
	}
	if len(paths) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recordStopTimeout)
	defer cancel()
	places := a.RestoreSources()
	_, errs := restore.Query(ctx, restore.Search{}, places, func(ctx context.Context, at restore.Destination) (struct{}, bool, error) {
		err := a.checkWriter(ctx, at.URL)
		return struct{}{}, err == nil, err
	})
	if slices.Contains(errs, nil) {
		return nil
	}
	taken := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, owner.ErrOutlived) || errors.Is(err, owner.ErrForeign) })
	if taken < 0 {
		a.Logger.Warn("cannot check whether another cluster has taken the archive", "error", errors.Join(errs...))
		return nil
	}
	if len(paths) > maxNamedFiles {
		paths = append(paths[:maxNamedFiles], "and others")
	}
	return fmt.Errorf("archive the last commits before stopping: another cluster has taken archive %s, so a plain restore lacks "+
		"any commits that this node has made since; they are in this node's files (%s), so keep those; if the files are gone, "+
		"lsnode restore --epoch %d returns the commits that were still uploaded "+
		"(for a database without that epoch, pass the preceding one that lsnode archive list shows); "+
		`see "Take an archive back" in docs/reference/recovery.md`, places[taken].URL, strings.Join(paths, ", "), uint64(r.Epoch))
}

// checkWriter reads a destination's record. The error wraps [owner.ErrOutlived] or [owner.ErrForeign] if it names another
// cluster, or a copy of this one.
func (a *Archives) checkWriter(ctx context.Context, url string) error {
	st, err := a.OpenStore(ctx, url)
	if err != nil {
		return err
	}
	o, err := owner.Read(ctx, st)
	if err != nil {
		return err
	}
	c := claimant{State: a.Cluster.State()}
	if a.Cluster.SoleVoter() && o.Term.Node != "" && c.laterTerm(o) { // among several voters, that may be a successor
		return owner.ErrOutlived
	}
	return o.Check(st, c.ClusterID, c.Began(), a.Keys()...)
}
