package archiving

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// reclaimPoll is how often a node with --adopt-archive checks whether its cluster has a primary yet.
const reclaimPoll = 100 * time.Millisecond

// applyAdoptFlag acts on --adopt-archive once, and then ignores the flag until the node has started without it. A flag
// that is left in a service file would otherwise take the archive from its next owner at any restart.
func (a *Archives) applyAdoptFlag(ctx context.Context, dest *destination) {
	marker := dest.extraMarkerPath(dest.url) + ".adopted"
	_, err := os.Stat(marker)
	switch used := err == nil; {
	case used && a.Config.Adopt:
		a.Logger.Warn("ignoring --adopt-archive, which the previous start also had; remove the flag; "+
			"to take the archive again, first start this node once without it", "archive", dest.url)
	case used:
		err = durable.Remove(marker)
	case a.Config.Adopt && a.reclaim(ctx, dest):
		err = errors.Join(os.MkdirAll(filepath.Dir(marker), 0o700), durable.Replace(marker, nil))
	default:
		return
	}
	if err != nil {
		a.Logger.Warn("cannot record the use of --adopt-archive", "archive", dest.url, "error", err)
	}
}

// reclaim gives a destination back to this node's cluster if another cluster has taken it. Any member can do so,
// because restarting the primary with the flag makes another node primary. It returns false if ctx ends first.
func (a *Archives) reclaim(ctx context.Context, dest *destination) bool {
	for pause := reclaimPoll; store.Pause(ctx, pause) == nil; {
		// Without a working primary, this node's state may be outdated.
		if v := a.primaryVerdicts.Load(); a.Role.Session() == nil && (v == nil || time.Since(v.at) > verdictTTL) {
			continue
		}
		err := a.reclaimOnce(ctx, dest)
		if err == nil || ctx.Err() != nil {
			return err == nil
		}
		a.Logger.Warn("cannot adopt the archive; retrying", "archive", dest.url, "error", err)
		pause = backoff.Double(pause, ownerRetryDelay, vouchRetry)
	}
	return false
}

// reclaimOnce reserves the destination for this cluster, in an epoch far above all that it holds, if
// [claimant.judge] allows that. The primary moves beyond that epoch at its next ownership check.
func (a *Archives) reclaimOnce(ctx context.Context, dest *destination) error {
	st, err := a.OpenStore(ctx, dest.url)
	if err != nil {
		return err
	}
	o, err := owner.Read(ctx, st)
	if err != nil && !errors.Is(err, owner.ErrNone) {
		return err
	}
	now := a.Cluster.State()
	c := dest.claimant(now)
	c.adopt, c.held = true, a.Role.Session() == nil // another node may have been primary since before the takeover
	r, err := dest.consult(ctx, st, c, o)
	if r.refusal != "" {
		a.Logger.Error("refusing --adopt-archive, because this cluster never wrote to the archive and would replace its backups",
			"archive", dest.url, "reason", r.refusal, "remedy", unrelatedRemedy)
	}
	if err != nil || !r.take {
		return err
	}
	if err := a.checkMembersDown(ctx, c, o); err != nil {
		return err
	}
	highest, err := highestEpoch(ctx, st) // an adoption and older versions leave no epoch in cluster.json
	if err != nil {
		return err
	}
	next := owner.Owner{Cluster: a.Cluster.ID(), Members: a.members(), Floor: min(o.Floor, now.Began()),
		Epoch: state.Beyond(max(highest, o.Known(), now.Epoch), a.Cluster.Self()), Term: owner.Term{Began: now.Began()},
		Recovered: now.Recovered, RecoveredAt: now.RecoveredAt}
	if err := o.Replace(ctx, st, next, a.Keys()...); err != nil {
		return err
	}
	a.Logger.Warn("took over an archive; its previous cluster can no longer write to it; remove --adopt-archive now",
		"archive", dest.url, "of", o.Cluster, "members", o.MemberList())
	if a.Role.Session() != nil {
		_, _ = dest.writableStore(ctx) // ends the term without waiting for the archiver's next attempt
	}
	return nil
}

// highestEpoch returns the highest epoch that has a folder in the archive.
func highestEpoch(ctx context.Context, st store.Store) (uint64, error) {
	var highest HighWaterMark
	err := eachDatabase(ctx, st, func(ctx context.Context, name string) error {
		epochs, err := restore.NewSource(st, name).Epochs(ctx)
		for _, epoch := range epochs {
			highest.Raise(uint64(epoch))
		}
		return err
	})
	return highest.Load(), err
}
