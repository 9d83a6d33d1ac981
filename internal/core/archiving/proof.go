package archiving

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	// proofTimeout limits one attempt to update the archive's ownership records during a token rotation.
	// proofRetryInterval is the delay between attempts.
	proofTimeout       = 30 * time.Second
	proofRetryInterval = time.Second
)

// Keys returns the keys with which this cluster proves that it owns an archive, one per cluster token. The key
// of the token in use comes first.
func (a *Archives) Keys() (keys [][]byte) {
	for _, t := range a.Cluster.Tokens() {
		keys = append(keys, t.ArchiveKey())
	}
	return keys
}

// RenewProofs runs until ctx is done. During a token rotation, if this node is primary, it updates each
// destination's ownership proof, the token-derived value that shows that the archive belongs to this
// cluster.
func (a *Archives) RenewProofs(ctx context.Context) error {
	for {
		changed := a.Cluster.Changed()
		err := a.renewProofsOnce(ctx)
		a.proofErr.Store(nil)
		if err != nil && ctx.Err() == nil {
			text := err.Error()
			a.proofErr.Store(&text)
			a.Logger.Warn("cannot renew the archive's ownership proof for the cluster's new token", "error", err,
				"retry_in", proofRetryInterval)
		}
		tick := coalesce.After(proofRetryInterval)
		select {
		case <-changed:
			// After a failure, always wait the full retry interval. Otherwise frequent cluster state changes
			// would flood a failing store with requests.
			if err != nil {
				<-tick
			}
		case <-tick:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// errSuperseded aborts an update of the archive's proof of ownership during a rotation of the cluster token.
// The update is obsolete because the rotation has moved on, or because this node is no longer primary.
var errSuperseded = errors.New("this node is no longer primary, or the token rotation has advanced")

// renewProofsOnce updates the archive's proofs of ownership, which are derived from the cluster token. It then
// lets the token rotation proceed. It does nothing unless this node is primary and a rotation is waiting for
// the archive.
func (a *Archives) renewProofsOnce(ctx context.Context) error {
	r := a.Cluster.State().Rotation()
	if r == nil || !r.WaitsForArchive() || a.Role.Current() != cluster.RolePrimary {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	// Every archive destination must be updated before the rotation proceeds. Otherwise the cluster could not
	// prove with its new token that it owns them all.
	all, errs := true, []error(nil)
	for _, s := range a.destinations {
		done, err := a.renewProof(ctx, r, s)
		all, errs = all && done, append(errs, err)
	}
	if err := errors.Join(errs...); err != nil || !all {
		return err
	}
	return a.ConfirmRotation(ctx, r)
}

// renewProof updates the record that says which cluster tokens prove ownership of one archive destination.
// Early in a token rotation it adds the new token, and at the end it removes the old one.
//
// It returns false and no error if this node lacks a required token or is no longer primary. It does the same
// if the rotation is no longer in phase r.Phase.
func (a *Archives) renewProof(ctx context.Context, r *state.Rotation, dest *destination) (done bool, err error) {
	var old, next []byte
	for _, t := range a.Cluster.Tokens() {
		switch t.KeyID() {
		case r.From:
			old = t.ArchiveKey()
		case r.To:
			next = t.ArchiveKey()
		}
	}
	if next == nil || old == nil && r.Phase == state.RotationUse {
		return false, nil
	}
	st, err := a.OpenStore(ctx, dest.url)
	if err != nil {
		return false, err
	}
	// A rehearsal has the token too, and must not lock the archive's cluster out with a new one.
	if o, err := owner.Read(ctx, st); !errors.Is(err, owner.ErrNone) && !dest.undisputed(o) {
		if _, err := dest.writableStore(ctx); err != nil {
			return false, err
		}
	}
	checkCurrent := func() error {
		now := a.Cluster.State().Rotation()
		if now == nil || now.To != r.To || now.Phase != r.Phase || a.Role.Current() != cluster.RolePrimary {
			return errSuperseded
		}
		return nil
	}
	renew := owner.Share
	if r.Phase == state.RotationRetire {
		renew = owner.Retire
	}
	err = renew(ctx, st, a.Cluster.ID(), a.Cluster.State().Began(), old, next, checkCurrent)
	if errors.Is(err, errSuperseded) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return dest.confirmProofs(ctx, st, r.Phase, old, next)
}

// confirmProofs reports whether a destination is ready for the end of a rotation's phase.
//
// Updating the proofs does nothing if the destination is empty. If its disk is merely unmounted, the archive would
// return with only the old token's proof, and reject this cluster permanently.
func (s *destination) confirmProofs(ctx context.Context, st store.Store, phase state.RotationPhase, old, next []byte) (bool, error) {
	o, err := owner.Read(ctx, st)
	switch {
	case err == nil:
		oldRemains := phase == state.RotationRetire && old != nil && o.ProvedBy(old)
		return o.ProvedBy(next) && !oldRemains, nil
	case !errors.Is(err, owner.ErrNone):
		return false, err
	case s.expectsArchive(st, false):
		return false, s.explainMissingOwner(st, err)
	}
	return true, nil
}
