package archiving

// A disaster recovery replaces a cluster that seemed lost. If its hosts return, they elect a primary and serve, and only
// the archive shows that they were replaced. This file finds that out on any node with an archive, whatever its role.

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// replacementInterval is the time between two checks while a replacement is possible. It is shorter than
	// [health.RecoverAfter], so that a node knows before it would advise "lsnode recover".
	replacementInterval = 8 * time.Second
	// replacementTimeout limits a check in the background.
	replacementTimeout = 8 * time.Second
	// replacementTTL is how long a check without a finding answers further requests, because many hosts can join together.
	// A finding is always read again, because this cluster may have just taken the archive back.
	replacementTTL = time.Second
)

// replacementWatch holds what a node knows about a replacement of its cluster. It is safe for concurrent use.
type replacementWatch struct {
	found     atomic.Pointer[health.Replacement] // nil if none is known
	checkedAt atomic.Pointer[time.Time]          // when the last complete check ended, or nil
	lockedOut atomic.Bool                        // a destination has rejected this primary since that check
}

// Replacement returns the evidence that a recovery has replaced this cluster, or nil if none is known. It does no I/O.
func (a *Archives) Replacement() *health.Replacement { return a.replacement.found.Load() }

// CheckReplacement is like [Archives.Replacement], but first reads the destinations. One of them is enough as evidence,
// because a recovery may lack the others. An earlier finding stands until all destinations are readable.
func (a *Archives) CheckReplacement(ctx context.Context) *health.Replacement {
	w, now := &a.replacement, a.Cluster.State()
	if at := w.checkedAt.Load(); at != nil && time.Since(*at) < replacementTTL && w.found.Load() == nil {
		return nil
	}
	w.lockedOut.Store(false)
	found, errs := restore.Query(ctx, restore.Search{}, a.RestoreSources(),
		func(ctx context.Context, at restore.Destination) (*health.Replacement, bool, error) {
			dest := a.destinations[slices.Index(a.Config.Archives(), at.URL)]
			r, err := dest.readReplacement(ctx, claimant{State: now})
			return r, r != nil, err
		})
	if i := slices.IndexFunc(found, func(r *health.Replacement) bool { return r != nil }); i >= 0 {
		w.found.Store(found[i])
	} else if err := errors.Join(errs...); err != nil {
		a.Logger.Debug("cannot check whether a recovery has replaced this cluster", "error", err)
		return w.found.Load()
	} else {
		w.found.Store(nil)
	}
	w.checkedAt.Store(new(time.Now()))
	return w.found.Load()
}

// replacedBy reports whether the record o shows that another cluster with the claimant's ID has taken the destination. That
// is either a recovery of the claimant, or the cluster that the claimant had replaced, and that has taken the archive back.
func (c claimant) replacedBy(o owner.Owner) bool {
	takenBack := !c.recordedIn(o) && c.laterTerm(o)
	return c.Began() != 0 && (o.Floor > c.Began() || takenBack)
}

// newestLogged returns the database with the highest epoch in this node's log, or zero values.
func (a *Archives) newestLogged() (database string, epoch walstream.Epoch) {
	for _, name := range a.TXLog.Databases() {
		if last := a.TXLog.Last(name); last.Epoch > epoch {
			database, epoch = name, last.Epoch
		}
	}
	return database, epoch
}

// logPredates reports whether this node's log ends before the recovery that o records, and o does not list this node.
func (a *Archives) logPredates(o owner.Owner) bool {
	_, epoch := a.newestLogged()
	listed := slices.ContainsFunc(o.Members, func(m owner.Member) bool { return m.Address == a.Cluster.Address() })
	return epoch != 0 && uint64(epoch) < o.Floor && len(o.Members) > 0 && !listed
}

// readReplacement returns nil unless another cluster has taken the destination from the claimant.
func (s *destination) readReplacement(ctx context.Context, c claimant) (*health.Replacement, error) {
	st, err := s.archives.OpenStore(ctx, s.url)
	if err != nil {
		return nil, err
	}
	o, err := owner.Read(ctx, st)
	if err != nil {
		return nil, err
	}
	var replaced bool
	switch {
	case o.Cluster != s.archives.Cluster.ID(): // either a recovery with --adopt-archive, or a mistake in this node's --archive
		replaced, err = s.heldThisCluster(ctx, st)
	case len(c.Nodes) == 0: // after a restart, Raft may apply nothing until there is a leader
		replaced = s.archives.logPredates(o)
	default:
		replaced = c.replacedBy(o)
	}
	if !replaced {
		return nil, err
	}
	r := &health.Replacement{Archive: s.url}
	for _, m := range o.Members {
		r.Peers = append(r.Peers, m.Address)
	}
	return r, nil
}

// heldThisCluster reports whether this cluster has archived to st, according to this node's marker or to the manifest of
// the last epoch that is reported as archived, or else logged.
func (s *destination) heldThisCluster(ctx context.Context, st store.Store) (bool, error) {
	if s.findMarker(st) != "" {
		return true, nil
	}
	last := s.archives.withReportedPosition(claim{}, s)
	if last.database == "" {
		last.database, last.folder = s.archives.newestLogged()
	}
	if last.database == "" {
		return false, nil
	}
	body, _, err := st.Get(ctx, layout.EpochFolder(last.database, last.folder, st.Directory()).Manifest(), 0, layout.MaxManifest)
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer body.Close() // nothing was written
	text, err := io.ReadAll(body)
	if err != nil {
		return false, err
	}
	manifest, err := layout.DecodeEpoch(text, last.database, last.folder)
	return err == nil && manifest.Cluster == s.archives.Cluster.ID(), err
}

// watchReplacement keeps [Archives.Replacement] current until ctx is done. A healthy cluster makes no request for that.
func (a *Archives) watchReplacement(ctx context.Context) {
	for backoff.Until(ctx, coalesce.After(replacementInterval)) {
		if a.mayBeReplaced(time.Now()) {
			checking, cancel := context.WithTimeout(ctx, replacementTimeout)
			a.CheckReplacement(checking)
			cancel()
		}
	}
}

// mayBeReplaced reports whether this node lacks the evidence that its primary still owns the archive.
func (a *Archives) mayBeReplaced(now time.Time) bool {
	if a.Replacement() != nil {
		return true
	}
	if a.Role.Session() != nil {
		return a.replacement.lockedOut.Load()
	}
	v := a.primaryVerdicts.Load()
	return v == nil || now.Sub(v.at) > verdictTimeout ||
		slices.ContainsFunc(v.Destinations, func(p verdict) bool { return p.State == api.ArchiveFailing })
}
